package server_test

import (
	"context"
	"crypto/ed25519"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// These tests use the virtual clock, and tokens that no real provider would issue. TestOIDCGuide in example/bank uses a real one.

const tokenLifetime, keyRefresh = 20 * time.Second, 5 * time.Second

type claims = map[string]any

// testProvider publishes one key.
type testProvider struct {
	url     string
	keyID   atomic.Int64
	isDown  atomic.Bool
	fetches atomic.Int64
}

func signingKey(id int64) ed25519.PrivateKey {
	return ed25519.NewKeyFromSeed(fmt.Appendf(nil, "%32d", id))
}

func newTestProvider(t *testing.T) *testProvider {
	l := nettest.Listen(t)
	p := &testProvider{url: "http://" + l.Addr().String()}
	s := &http.Server{Handler: p}
	go func() { _ = s.Serve(l) }()
	t.Cleanup(func() { _ = s.Close() })
	return p
}

func (p *testProvider) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch id := p.keyID.Load(); {
	case r.URL.Path != "/keys":
		p.fetches.Add(1)
		fmt.Fprintf(w, `{"issuer":%q,"jwks_uri":%q}`, p.url, p.url+"/keys")
	case p.isDown.Load():
		fmt.Fprint(w, `{"error":"maintenance"}`)
	default:
		fmt.Fprintf(w, `{"keys":[{"kty":"future"},{"kty":"OKP","crv":"Ed25519","kid":"%d","x":%q}]}`,
			id, base64.RawURLEncoding.EncodeToString(signingKey(id).Public().(ed25519.PublicKey)))
	}
}

func jwtPart(c claims) string {
	text, _ := json.Marshal(c)
	return base64.RawURLEncoding.EncodeToString(text)
}

// token returns a token for the subject "web", with some claims overridden.
func (p *testProvider) token(overrides claims) string {
	c := claims{"iss": p.url, "aud": "test", "sub": "web", "groups": []string{"staff"}, "exp": time.Now().Add(tokenLifetime).Unix()}
	maps.Copy(c, overrides)
	id := p.keyID.Load()
	text := jwtPart(claims{"alg": "EdDSA", "kid": fmt.Sprint(id)}) + "." + jwtPart(c)
	return text + "." + base64.RawURLEncoding.EncodeToString(ed25519.Sign(signingKey(id), []byte(text)))
}

type visitCount struct{ N int }

var (
	addVisit = statemachine.Write("visit", func(s *visitCount, _ statemachine.Meta, _ struct{}) (int, error) {
		s.N++
		return s.N, nil
	})
	visits  = statemachine.Read("visits", func(s *visitCount, _ struct{}) (int, error) { return s.N, nil })
	visitor = statemachine.Read("visitor", func(_ *visitCount, a struct {
		User  string   `connect:"user"`
		Roles []string `connect:"roles"`
	}) (string, error) {
		return fmt.Sprint(a.User, a.Roles), nil
	})
)

// open starts a node that trusts the provider.
func (p *testProvider) open(t *testing.T, changes ...func(*config.Access)) *server.Server {
	cfg := anyPort(t)
	cfg.Raft.Tick = config.Default().Raft.Tick
	cfg.Access.OIDC = &config.OIDC{Issuer: p.url, Audience: "test", UserClaim: "sub", RolesClaim: "groups", Refresh: keyRefresh,
		Roles: map[string][]string{"staff": {"write"}, "finance": {"billing"}}}
	for i := range 32 {
		cfg.Access.OIDC.Roles["many"] = append(cfg.Access.OIDC.Roles["many"], fmt.Sprint(i))
	}
	for _, change := range changes {
		change(&cfg.Access)
	}
	return openWith(t, cfg, server.Typed(func() *visitCount { return new(visitCount) }, addVisit, visits, visitor), server.Options{})
}

func getVisitor(t *testing.T, s *server.Server, token string, headers ...string) webResponse {
	return newWebUser(t, s, nil, "Authorization: Bearer "+token).start("GET", "/visitor", "", headers...)()
}

func tokenClient(t *testing.T, s *server.Server, token func() (string, error)) *client.Client {
	return openClientWith(t, client.Options{Addresses: []string{s.ClientAddr().String()},
		Token: func(context.Context) (string, error) { return token() }})
}

func TestOIDCClaims(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		p := newTestProvider(t)
		s := p.open(t)
		for _, c := range []struct {
			claims claims
			status int
			want   string
		}{
			{claims{"groups": []any{"staff", "admin", 1, "finance", "staff"}}, 200, "oidc:web[billing write]"},
			{claims{"groups": "staff"}, 200, "oidc:web[write]"},
			{claims{"groups": "former staff"}, 403, "NOPERM"},
			{claims{"groups": []string{"admin", "finance"}}, 403, "NOPERM"},
			{claims{"groups": []string{"staff", "many"}}, 401, "33 roles"},
			{claims{"aud": "other"}, 401, "audience"},
			{claims{"iss": p.url + "/other"}, 401, "different provider"},
			{claims{"exp": 1}, 401, "expired"},
			{claims{"exp": nil}, 401, ""},
			{claims{"nbf": time.Now().Add(time.Hour).Unix()}, 401, "nbf"},
			{claims{"sub": ""}, 401, "user claim"},
			{claims{"sub": "a\nb"}, 401, "user claim"},
			{claims{"sub": strings.Repeat("x", 256)}, 401, "user claim"},
			{claims{"padding": strings.Repeat("x", 11_000)}, 401, "at most 14336 bytes"},
		} {
			getVisitor(t, s, p.token(c.claims)).expect(c.status, c.want)
		}
		valid, other := strings.Split(p.token(nil), "."), strings.Split(p.token(claims{"sub": "ops"}), ".")
		getVisitor(t, s, valid[0]+"."+other[1]+"."+valid[2]).expect(401, "signature")
		for _, algorithm := range []string{"none", "HS256"} {
			getVisitor(t, s, jwtPart(claims{"alg": algorithm})+"."+valid[1]+".").expect(401, "signed with")
		}

		for _, name := range []string{"scope", "realm.roles", "example.com/roles"} {
			s := p.open(t, func(a *config.Access) { a.OIDC.UserClaim, a.OIDC.RolesClaim = "email", name })
			c := claims{"email": "a@b", "scope": "openid staff", "realm": claims{"roles": "staff"}, "example.com/roles": "staff"}
			getVisitor(t, s, p.token(c)).expect(401, "email_verified")
			c["email_verified"] = true
			getVisitor(t, s, p.token(c)).expect(200, "oidc:a@b[write]")
		}
	})
}

func TestOIDCChallenges(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		const header, bearer = "WWW-Authenticate", `Bearer realm="Connect"`
		p := newTestProvider(t)
		s := p.open(t)
		got := newWebUser(t, s, nil).start("GET", "/visitor", "")().expect(401, "NOAUTH").Header.Values(header)
		if len(got) != 2 || !strings.HasPrefix(got[0], "Basic ") || got[1] != bearer {
			t.Errorf("anonymous request: challenges = %q, want Basic and Bearer", got)
		}
		for _, token := range []string{"opaque", p.token(claims{"exp": 1})} {
			getVisitor(t, s, token).expect(401, "").expectHeader(header, bearer+`, error="invalid_token"`)
		}
		getVisitor(t, s, p.token(claims{"groups": nil})).expect(403, "NOPERM").expectHeader(header, bearer+`, error="insufficient_scope"`)
	})
}

func TestOIDCPasswordThatLooksLikeAToken(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		p := newTestProvider(t)
		p.isDown.Store(true)
		users := filepath.Join(t.TempDir(), "users.toml")
		text := testUsers["ops"] + "[[user]]\nname = \"ann\"\nrole = \"read\"\npassword = \"env:ANN_PASSWORD\"\n"
		if err := os.WriteFile(users, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		for _, password := range []string{"eye.of.newt", p.token(claims{"iss": "another"})} {
			t.Setenv("ANN_PASSWORD", password)
			c := dialAt(t, p.open(t, func(a *config.Access) { a.Users = users }).ClientAddr().String())
			c.expectFlat("auth ann "+password+"\nvisitor", "+OK", "ann[read]")
		}
	})
}

func TestOIDCExpiryOnEveryPort(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		p := newTestProvider(t)
		s := p.open(t)
		token, issuedAt := p.token(claims{"padding": strings.Repeat("x", 10_480)}), time.Now() // close to the size limit
		address := s.ClientAddr().String()
		idle, subscriber, renewed := dialAt(t, address), dialAt(t, address), dialAt(t, address)
		idle.expectFlat("auth ops "+token+"\nvisitor", "+OK", "oidc:web[write]")
		subscriber.expectFlat("auth "+token+"\nsubscribe visits", "+OK", "…", "*3|message|visits|0")
		renewed.expectFlat("auth "+token+"\nauth "+p.token(claims{"exp": issuedAt.Add(time.Hour).Unix()}), "+OK", "+OK")
		if user := frames(t, address).do(wire.Login(1, "", token)).Payload; string(user) != "oidc:web" {
			t.Errorf("login user = %q, want oidc:web", user)
		}
		overHTTP := getVisitor(t, s, token, acceptEvents)
		overHTTP.expectResult(`"oidc:web[write]"`)
		inGo := startConsumer(t, visits.Watch(t.Context(), tokenClient(t, s, func() (string, error) { return token, nil }), struct{}{}))
		inGo.expect(0, nil)
		browser := newWebUser(t, s, nil, "Authorization: Basic "+base64.StdEncoding.EncodeToString([]byte(":"+token)))
		browser.url = "http://" + s.AdminAddr().String()
		browser.start("GET", "/", "")().expect(200, "")

		_, _ = io.Copy(io.Discard, browser.start("GET", "/v1/events", "")().lines)
		if age := time.Since(issuedAt); (age - tokenLifetime).Abs() > time.Second {
			t.Errorf("admin stream ended after %v, want the token's lifetime", age)
		}
		renewed.expectFlat("visit", ":1")
		overHTTP.expectEnd("NOAUTH")
		subscriber.expectFlat("", failureMessage("visits", "NOAUTH"))
		inGo.expect(0, statemachine.ErrUnconfirmed)
		idle.expectEnd()
		renewed.expectFlat("visit", ":2")
	})
}

func TestOIDCClientSurvivesExpiry(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		p := newTestProvider(t)
		var calls atomic.Int64
		c := tokenClient(t, p.open(t), func() (string, error) {
			switch calls.Add(1) % 3 {
			case 1:
				return "", errors.New("the provider is busy")
			case 2:
				return p.token(claims{"exp": 1}), nil
			}
			return p.token(claims{"exp": time.Now().Add(3 * time.Second).Unix()}), nil
		})
		watched := startConsumer(t, visits.Watch(t.Context(), c, struct{}{}))
		watched.expect(0, nil)
		for want := 1; want <= 20; want++ {
			time.Sleep(time.Duration(want) * 100 * time.Millisecond)
			if got, err := addVisit.Call(t.Context(), c, struct{}{}); got != want || err != nil {
				t.Fatalf("got %d, %v, want %d", got, err, want)
			}
			watched.expect(want, nil)
		}
		if calls.Load() < 12 {
			t.Errorf("got %d token requests, want at least 12", calls.Load())
		}
	})
}

func TestOIDCKeysAndOutages(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		p := newTestProvider(t)
		p.isDown.Store(true)
		s := p.open(t, func(a *config.Access) {
			a.Users = filepath.Join(t.TempDir(), "users.toml")
			writeUsers(t, a.Users, "ops")
		})
		token := p.token(claims{"exp": time.Now().Add(time.Hour).Unix()})
		getVisitor(t, s, opsToken).expect(200, `"ops[admin]"`)
		getVisitor(t, s, token).expect(503, "OVERLOADED")
		time.AfterFunc(3*time.Second, func() { p.isDown.Store(false) })
		c := tokenClient(t, s, func() (string, error) { return token, nil })
		if _, err := addVisit.Call(t.Context(), c, struct{}{}); err != nil {
			t.Fatal(err)
		}
		watched := startConsumer(t, visits.Watch(t.Context(), c, struct{}{}))
		watched.expect(1, nil)

		p.isDown.Store(true)
		time.Sleep(2 * keyRefresh)
		getVisitor(t, s, token).expect(200, "oidc:web")
		p.isDown.Store(false)
		time.Sleep(keyRefresh)

		p.keyID.Add(1) // only the periodic refresh can detect this withdrawal
		watched.expectLast(client.ErrRefused)
		p.keyID.Add(1)
		getVisitor(t, s, p.token(nil)).expect(200, "oidc:web")

		before, start := p.fetches.Load(), time.Now()
		for range 20 {
			time.Sleep(time.Millisecond)
			getVisitor(t, s, token).expect(401, "signature")
		}
		if fetches, took := p.fetches.Load()-before, time.Since(start); fetches > 1+int64(took.Seconds()) {
			t.Errorf("got %d key fetches in %v, want at most one per second", fetches, took)
		}
	})
}
