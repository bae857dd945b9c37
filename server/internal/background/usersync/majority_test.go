package usersync_test

import (
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/security/certs"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/memnet"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/servertest"
	"github.com/connectraft/connect/node"
)

// All sleeps in this file use the virtual clock.

const (
	accepted  = http.StatusOK
	wrong     = http.StatusUnauthorized
	retryable = http.StatusServiceUnavailable
)

func (c *cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// startWith is like start, with more settings and an HTTP port. It returns what restart needs.
func startWith(c *cluster, more ...func(*config.Config)) (configure func(*config.Config), apis []string) {
	for i := range 3 {
		c.write(i, "ops", "app")
		apis = append(apis, nettest.Address(c.t))
	}
	configure = func(cfg *config.Config) {
		c.withUsers(cfg)
		for i, api := range apis {
			cfg.Members[i].HTTP = api
		}
		for _, change := range more {
			change(cfg)
		}
	}

	c.Cluster = servertest.Start(c.t, service(), 3, configure)
	settle()
	return configure, apis
}

// enableTLS creates the certificates, and returns the setting for the nodes.
func (c *cluster) enableTLS() func(*config.Config) {
	ca, own, err := certs.NewAuthority("test")
	c.must(err)
	file := func(name string, content []byte) string {
		path := filepath.Join(c.dir, name)
		c.must(os.WriteFile(path, content, 0o600))
		return path
	}

	operator, err := ca.Issue(certs.OperatorName("test"), nil)
	c.must(err)
	certificate, err := tls.X509KeyPair(operator.Cert, operator.Key)
	c.must(err)
	c.tls = &tls.Config{RootCAs: x509.NewCertPool(), Certificates: []tls.Certificate{certificate}}
	c.tls.RootCAs.AppendCertsFromPEM(own.Cert)

	caFile := file("ca.crt", own.Cert)
	return func(cfg *config.Config) {
		pair, err := ca.Issue(certs.NodeName("test", cfg.Node.ID), []string{"127.0.0.1"})
		c.must(err)
		cfg.TLS = config.TLS{CA: caFile, Cert: file(fmt.Sprint(cfg.Node.ID, ".crt"), pair.Cert),
			Key: file(fmt.Sprint(cfg.Node.ID, ".key"), pair.Key)}
	}
}

// expectRead checks the status that a token gets for a stale read on some HTTP ports.
func (c *cluster) expectRead(when, token string, want int, apis ...string) {
	c.t.Helper()
	for _, api := range apis {
		if got := c.get(api, "/get?name=a", token); got != want {
			c.t.Errorf("%s: %.20s gets status %d from %s, want %d", when, token, got, api, want)
		}
	}
}

// The metrics of the alerts for the users file.
const (
	invalid      = "connect_users_invalid"
	inconsistent = "connect_users_inconsistent"
)

// expectAlert checks the metric of an alert on some nodes.
func (c *cluster) expectAlert(metric, when string, want int, nodes ...int) {
	c.t.Helper()
	for _, i := range nodes {
		response := c.send(c.Members[i].Admin, "/metrics", http.Header{"Authorization": {"Bearer ops"}})
		text, _ := io.ReadAll(response.Body)
		c.must(response.Body.Close())
		if !strings.Contains(string(text), fmt.Sprintf("\n%s %d\n", metric, want)) {
			c.t.Errorf("%s: %s of member %d is not %d", when, metric, i+1, want)
		}
	}
}

// isolate drops the traffic between node i and its peers until heal is called.
func (c *cluster) isolate(i int) (heal func()) {
	network := nettest.Network(c.t)
	network.Drop(func(p memnet.Packet) bool { return p.IsPeer() && p.Involves(uint64(i+1)) })
	return func() {
		network.Drop(nil)
		time.Sleep(30 * time.Second)
	}
}

func TestMajorityDecides(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		c := start(t)
		c.expectAlert(inconsistent, "with equal files", 0, 0, 1, 2)

		c.write(0, "ops", "new")
		settle()
		c.expect("with one new file", "app", accepted, 1, 2)
		c.expect("with one new file", "app", retryable, 0)
		c.expect("with one new file", "new", retryable, 0)
		c.expectAlert(inconsistent, "with one new file", 1, 0, 1, 2)

		c.write(1, "ops", "new")
		settle()
		c.expect("with two new files", "new", accepted, 0, 1)
		c.expect("with two new files", "app", wrong, 0, 1)
		c.expect("with two new files", "app", retryable, 2)

		c.Kill(0)
		settle()
		c.expect("while a member is down", "app", retryable, 2)
		c.restart(2, c.withUsers)
		c.expect("after a restart while a member is down", "app", retryable, 2)

		c.write(2, "ops", "new")
		settle()
		c.expect("with three new files", "app", wrong, 1, 2)
		c.expectAlert(inconsistent, "with three new files", 0, 1, 2)
	})
}

func TestWrongFileStaysOnItsMember(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		c := &cluster{t: t, dir: t.TempDir()}
		configure, apis := startWith(c, c.enableTLS(), func(cfg *config.Config) { cfg.Shards.Count = 2 })
		c.must(os.WriteFile(filepath.Join(c.dir, "token"), []byte("app"), 0o600))
		expectServed := func(when string) {
			t.Helper()
			c.expectRead(when, "app", accepted, apis[1:]...)

			caller, err := client.Open(client.Options{Dialer: nettest.Dialer(t), TLS: c.tls,
				Addresses: []string{c.Members[0].Client, c.Members[1].Client},
				TokenFile: filepath.Join(c.dir, "token")})
			c.must(err)
			defer caller.Close()
			for _, name := range []string{"a", "b", "c", "d"} {
				if _, err := get.Call(t.Context(), caller, named{name}); err != nil {
					t.Errorf("%s: the Go client gets %v", when, err)
				}
			}
		}

		metrics := map[string]string{"old": inconsistent, "early": inconsistent, "truncated": invalid, "missing": invalid}
		for name, spoil := range map[string]func(){
			"old":       func() { c.write(0, "ops", "leaver") },
			"truncated": func() { c.must(os.Truncate(c.path(0), 30)) },
			"early":     func() { c.write(0, "ops", "next") },
			"missing":   func() { c.must(os.Remove(c.path(0))) },
		} {
			spoil()
			settle()
			expectServed("with a file that is " + name)
			c.expectAlert(metrics[name], "with a file that is "+name, 1, 0)

			c.Kill(0)
			settle()
			expectServed("after the death of the member whose file is " + name)
			c.expectAlert(inconsistent, "after the death of the member whose file is "+name, 0, 1, 2)

			c.write(0, "ops", "app")
			c.restart(0, configure)
		}

		c.write(1, "ops")
		c.write(2, "ops")
		settle()
		c.expectRead("after a revocation on two members", "app", retryable, apis[0])
	})
}

func TestUnusableFileKeepsTheUsers(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		c := &cluster{t: t, dir: t.TempDir()}
		_, apis := startWith(c)
		for i := range 3 {
			c.must(os.WriteFile(c.path(i), []byte("[[user]\n"), 0o600))
		}
		settle()
		c.expectAlert(invalid, "at once", 1, 0, 1, 2)

		time.Sleep(6 * time.Minute)
		c.expectRead("later", "app", accepted, apis...)
	})
}

// serveProvider runs an identity provider. It returns the setting for the nodes, and a token.
func serveProvider(t *testing.T) (configure func(*config.Config), token string) {
	l, key := nettest.Listen(t), ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	url, encode := "http://"+l.Addr().String(), base64.RawURLEncoding.EncodeToString
	s := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `{"issuer":%q,"jwks_uri":%q,"keys":[{"kty":"OKP","crv":"Ed25519","kid":"1","x":%q}]}`,
			url, url, encode(key.Public().(ed25519.PublicKey)))
	})}
	go func() { _ = s.Serve(l) }()
	t.Cleanup(func() { _ = s.Close() })

	claims := fmt.Appendf(nil, `{"iss":%q,"aud":"test","sub":"web","groups":["staff"],"exp":%d}`,
		url, time.Now().Add(time.Hour).Unix())
	token = encode([]byte(`{"alg":"EdDSA","kid":"1"}`)) + "." + encode(claims)
	token += "." + encode(ed25519.Sign(key, []byte(token)))

	return func(cfg *config.Config) {
		cfg.Access.OIDC = &config.OIDC{Issuer: url, Audience: "test", UserClaim: "sub", RolesClaim: "groups",
			Refresh: time.Minute, Roles: map[string][]string{"staff": {"write"}}}
	}, token
}

func TestReturningMemberWaitsForAQuorum(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		c := &cluster{t: t, dir: t.TempDir()}
		withProvider, visitor := serveProvider(t)
		configure, apis := startWith(c, c.enableTLS(), withProvider)
		c.Kill(2)
		c.write(0, "ops")
		c.write(1, "ops")

		heal := c.isolate(2)
		c.restart(2, configure)
		c.expectRead("before a quorum", "app", retryable, apis[2])
		c.expectRead("before a quorum", visitor, accepted, apis[2])
		c.expect("before a quorum", "ops", accepted, 2)

		heal()
		c.expectRead("with a quorum", "app", retryable, apis[2])
		c.expectRead("with a quorum", "ops", accepted, apis[2])
		c.expectRead("with a quorum", visitor, accepted, apis...)
	})
}

// Member 3 learns the vote of member 2 only from member 1, which forgets it in a restart.
func TestRelayedVoteOutlastsItsSender(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		c := start(t)
		c.Kill(2)
		c.write(0, "ops")
		c.write(1, "ops")
		settle()

		c.Kill(1)
		c.restart(2, c.withUsers)
		c.expect("after its return", "app", retryable, 2)
		c.restart(0, c.withUsers)
		c.expect("after a restart of member 1", "app", retryable, 2)
	})
}

func TestAdminRequestWaitsForTheFirstVotes(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		c := start(t)
		c.Kill(2)
		c.write(0, "ops")
		c.write(1, "ops")
		settle()

		c.isolate(2)
		c.RestartWith(2, service(), c.withUsers)
		time.AfterFunc(300*time.Millisecond, func() { nettest.Network(t).Drop(nil) })
		if got := c.get(c.Members[2].Admin, "/debug/pprof/cmdline", "app"); got != retryable {
			t.Errorf("the revoked token gets status %d", got)
		}
	})
}

func TestPartitionReinstatesNothing(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		c := start(t)
		c.write(0, "ops")
		c.write(1, "ops")
		settle()

		heal := c.isolate(2)
		time.Sleep(time.Minute)
		c.expect("in a partition", "app", retryable, 2)

		c.write(2, "ops", "rescuer")
		settle()
		c.expect("after an edit without a quorum", "rescuer", accepted, 2)

		heal()
		c.expect("after the partition", "rescuer", retryable, 2)
	})
}

func TestDeadMemberDoesNotJoinAWrongFile(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		c := start(t)
		c.Kill(0)
		settle()
		c.write(1, "ops", "new")
		c.write(2, "ops", "new")
		settle()

		c.write(1, "ops", "app")
		settle()
		c.expect("with the right file", "new", accepted, 2)
	})
}

func TestLearnerObeysButDoesNotVote(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		c := start(t)
		c.restart(c.Add(true), c.withUsers)
		m := c.Members[3]
		addition := node.Change{Learn: []node.Member{{ID: m.ID, Address: m.Peer}}}
		_, err := c.Servers[0].Node().Group(1).ChangeMembership(t.Context(), addition, nil)
		c.must(err)

		c.write(0, "ops")
		c.write(3, "ops")
		settle()
		c.expect("with a voter and the learner against it", "app", accepted, 1, 2)

		c.write(1, "ops")
		c.write(3, "ops", "app")
		settle()
		c.expect("with two voters against it", "app", retryable, 2, 3)
	})
}

func TestRevocationOutlastsTheDisksOfAllMembers(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		c := start(t)
		c.write(0, "ops")
		c.write(1, "ops")
		settle()
		for i := range 3 {
			c.Kill(i)
			c.Dirs[i] = t.TempDir()
			c.restart(i, c.withUsers)
			c.expect(fmt.Sprint("while member ", i+1, " is empty"), "app", retryable, 2)
			time.Sleep(config.Default().Raft.ReplaceAfter + 10*time.Second)
			c.expect(fmt.Sprint("after member ", i+1, " has rejoined"), "app", retryable, 2)
		}

		c.write(0, "ops", "app")
		c.write(1, "ops", "app")
		settle()
		c.expect("after the entry has returned", "app", accepted, 0, 1, 2)
	})
}

func TestAdminPortIdentifiesItsClusterBeforeALogin(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		c := start(t)
		response := c.send(c.Members[0].Admin, "/v1/status", http.Header{admin.IdentityHeader: {"true"}})
		defer response.Body.Close()

		var got admin.Status
		c.must(json.Unmarshal([]byte(response.Header.Get(admin.IdentityHeader)), &got))
		c.must(overview.Check(&got, 1, "test"))
		if uuid := c.Servers[0].Node().Cluster().UUID; response.StatusCode != wrong || got.UUID != uuid {
			t.Errorf("got status %d and UUID %q, want 401 and %q", response.StatusCode, got.UUID, uuid)
		}
	})
}
