package oidc

import (
	"cmp"
	"crypto/rand"
	"crypto/rsa"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/connectraft/connect/config"
)

const testIssuer = "https://id.test"

var testKey = sync.OnceValues(func() (*rsa.PrivateKey, error) { return rsa.GenerateKey(rand.Reader, 2048) })

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// logIn signs and verifies a token with the given JSON members, and returns the identity or the error. It fetches nothing.
func logIn(t *testing.T, v *Verifier, issuer, members string) string {
	private, err := testKey()
	check(t, err)
	v.keys.current.Store(&keySet{keys: map[string]key{"": {JSONWebKey: jose.JSONWebKey{Key: private.Public()}}}})
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.RS256, Key: private}, nil)
	check(t, err)
	signed, err := signer.Sign(fmt.Appendf(nil, `{"iss":%q,"exp":%d,%s}`, issuer, time.Now().Add(time.Hour).Unix(), members))
	check(t, err)
	token, err := signed.CompactSerialize()
	check(t, err)
	if !IsToken(token) || !v.IsIssuerOf(token) {
		return "not recognized as a token"
	}
	grant, err := v.Verify(t.Context(), token)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprint(grant.User(), grant.Identity().Roles)
}

// The claims have the names and types that the vendors document.
func TestVendorTokens(t *testing.T) {
	const guid = "00000000-1111-2222-3333-444444444444"
	for name, test := range map[string]struct{ issuer, iss, audienceClaim, userClaim, rolesClaim, group, user, claims string }{
		"Keycloak realm roles": {rolesClaim: "realm_access.roles",
			claims: `"aud":["bank","account"],"sub":"ann","azp":"web","realm_access":{"roles":["offline_access","staff"]}`},
		"Keycloak client roles": {rolesClaim: "resource_access.bank.test.roles",
			claims: `"aud":"bank","sub":"ann","resource_access":{"bank":{"roles":[]},"bank.test":{"roles":["staff"]}}`},
		"Keycloak without aud": {audienceClaim: "azp", rolesClaim: "scope", claims: `"azp":"bank","sub":"ann","scope":"profile staff"`},
		"Entra ID 1.0": {issuer: testIssuer + "/" + guid + "/", userClaim: "oid", rolesClaim: "scp",
			claims: `"aud":"bank","ver":"1.0","sub":"x","oid":"ann","appid":"web","acr":"1","amr":["pwd"],"scp":"User.Read staff"`},
		"Entra ID 2.0 with group overage": {issuer: testIssuer + "/" + guid + "/v2.0", userClaim: "email", rolesClaim: "roles", user: "a@b",
			claims: `"aud":"bank","ver":"2.0","email":"a@b","xms_edov":true,"roles":["staff"],
				"_claim_names":{"groups":"src1"},"_claim_sources":{"src1":{"endpoint":"https://graph.test"}}`},
		"Entra ID with 200 groups": {rolesClaim: "groups", group: guid, // aio stands for all other claims
			claims: fmt.Sprintf(`"aud":"bank","sub":"ann","aio":"%01500d","groups":[%s%q]`, 0, strings.Repeat(`"`+guid+`",`, 199), guid)},
		"Cognito user": {audienceClaim: "client_id", userClaim: "username", rolesClaim: "cognito:groups",
			claims: `"client_id":"bank","token_use":"access","sub":"x","username":"ann","cognito:groups":["staff"]`},
		"Cognito application": {audienceClaim: "client_id", rolesClaim: "scope", group: "bank/use", user: "bank",
			claims: `"client_id":"bank","token_use":"access","sub":"bank","scope":"bank/list bank/use"`},
		"Okta": {issuer: testIssuer + "/oauth2/default", rolesClaim: "scp", user: "a@b",
			claims: `"aud":"bank","ver":1,"sub":"a@b","cid":"web","uid":"00u1","scp":["openid","staff"]`},
		"Auth0": {issuer: testIssuer + "/", rolesClaim: "permissions", user: "auth0|1",
			claims: `"aud":["bank","https://id.test/userinfo"],"sub":"auth0|1","azp":"web","permissions":["staff"]`},
		"Auth0 namespaced claim": {rolesClaim: "https://bank.test/app.roles",
			claims: `"aud":"bank","sub":"ann","https://bank.test/app":{"roles":["staff"]}`},
		"Google": {issuer: "https://accounts.google.com", iss: "accounts.google.com", userClaim: "email", rolesClaim: "hd", group: "b",
			user: "a@b", claims: `"aud":"bank","azp":"web","sub":"1","hd":"b","email":"a@b","email_verified":"true"`},
		"Dex": {userClaim: "federated_claims.user_id", rolesClaim: "groups",
			claims: `"aud":"bank","azp":"web","sub":"x","groups":["staff"],"federated_claims":{"connector_id":"ldap","user_id":"ann"}`},
		"Kubernetes": {rolesClaim: "kubernetes.io.namespace", user: "system:serviceaccount:staff:web",
			claims: `"aud":["bank"],"sub":"system:serviceaccount:staff:web","kubernetes.io":{"namespace":"staff","pod":{"name":"web-0"}}`},
	} {
		c := config.OIDC{Issuer: cmp.Or(test.issuer, testIssuer), AudienceClaim: test.audienceClaim, RolesClaim: test.rolesClaim,
			UserClaim: cmp.Or(test.userClaim, "sub"), Roles: map[string][]string{cmp.Or(test.group, "staff"): {"write"}}}
		for audience, want := range map[string]string{"bank": "oidc:" + cmp.Or(test.user, "ann") + "[write]", "web": "expected audience"} {
			c.Audience = audience
			if got := logIn(t, New(&c, nil, slog.Default()), cmp.Or(test.iss, c.Issuer), test.claims); !strings.HasPrefix(got, want) {
				t.Errorf("%s: got %q, want %q", name, got, want)
			}
		}
	}
}

func TestAudienceIsRequired(t *testing.T) {
	for claim, members := range map[string]string{"": `"client_id":"bank","azp":"bank"`, "client_id": `"aud":"bank"`} {
		v := New(&config.OIDC{Issuer: testIssuer, Audience: "bank", AudienceClaim: claim}, nil, slog.Default())
		if got := logIn(t, v, testIssuer, members); !strings.HasPrefix(got, "expected audience") {
			t.Errorf("claims %s: got %s, want an audience error", members, got)
		}
	}
}

func TestUnverifiedEmail(t *testing.T) {
	const accepted, rejected = "[read]", "is not true"
	for _, test := range []struct{ claim, members, want string }{
		{"email", `"email":"a@b","email_verified":true`, accepted},
		{"email", `"email":"a@b"`, rejected},
		{"email", `"email":["a@b"]`, rejected},
		{"email", `"email":"a@b","email_verified":"false"`, rejected},
		{"email", `"email":"a@b","email_verified":false,"xms_edov":true`, rejected},
		{"email", `"email":"a@b","xms_edov":false`, rejected},
		{"user.email", `"user":{"email":"a@b","email_verified":true}`, accepted},
		{"https://a.test/email", `"https://a.test/email":"a@b","email":"c@d","email_verified":true`, rejected},
		{"preferred_username", `"preferred_username":"a@b","email":"A@b","email_verified":false`, rejected},
		{"upn", `"upn":"a@b","email":"a@b"`, accepted},
		{"https://a.test/email", `"https://a.test/email":"a@b","email_verified":true`, accepted},
		{"https://a.test/email", `"https://a.test/email":"a@b","email_verified":false`, rejected},
		{"https://a.test/email", `"https://a.test/email":"a@b","https://a.test/email_verified":false,"email_verified":true`, rejected},
		{"backup_email", `"backup_email":"a@b","email_verified":true`, rejected},
		{"mail", `"mail":"a@b","email_verified":false`, rejected},
		{"mail", `"mail":"a@b"`, accepted},
		{"aliases", `"aliases":["a@b"],"email":"a@b","email_verified":false`, rejected},
	} {
		for _, c := range []config.OIDC{{UserClaim: test.claim, RolesClaim: "sub"}, {UserClaim: "sub", RolesClaim: test.claim},
			{UserClaim: "sub", RolesClaim: "sub", AudienceClaim: test.claim}} {
			c.Issuer, c.Audience, c.Roles = testIssuer, "a@b", map[string][]string{"a@b": {"read"}, "ann": {"read"}}
			if c.AudienceClaim == "" {
				c.Audience = "bank"
			}
			if got := logIn(t, New(&c, nil, slog.Default()), testIssuer, `"aud":"bank","sub":"ann",`+test.members); !strings.Contains(got, test.want) {
				t.Errorf("%+v, %s: got %q, want %q", c, test.members, got, test.want)
			}
		}
	}
}

// In Okta's access tokens, sub is the login name, which is usually an address.
func TestUnverifiedEmailAsSubject(t *testing.T) {
	const members = `"aud":"bank","sub":"a@b","email":"a@b","email_verified":false,"scp":["staff"]`
	for rolesClaim, want := range map[string]string{"scp": "oidc:a@b[read]", "sub": "is not true"} {
		c := config.OIDC{Issuer: testIssuer, Audience: "bank", UserClaim: "sub", RolesClaim: rolesClaim,
			Roles: map[string][]string{"staff": {"read"}, "a@b": {"admin"}}}
		if got := logIn(t, New(&c, nil, slog.Default()), testIssuer, members); !strings.Contains(got, want) {
			t.Errorf("roles from %s: got %q, want %q", rolesClaim, got, want)
		}
	}
}

func TestSettingsAreTrimmed(t *testing.T) {
	var log strings.Builder
	v := New(&config.OIDC{Issuer: testIssuer + "\n", Audience: " bank", AudienceClaim: "azp\t", UserClaim: "sub\u00a0", RolesClaim: "groups ",
		Roles: map[string][]string{"staff ": {" write"}, "guests": {"read"}, "guests ": {"admin"}}}, nil, slog.New(slog.NewTextHandler(&log, nil)))
	got := logIn(t, v, testIssuer, `"azp":"bank","sub":"ann","groups":["staff","guests"]`)
	if got != "oidc:ann[read write]" || strings.Count(log.String(), "WARN") != 8 {
		t.Errorf("identity = %q, want oidc:ann[read write] and 8 warnings; log:\n%s", got, &log)
	}
}

func TestWhitespaceInRefreshIntervalWarns(t *testing.T) {
	const file = `cluster.id = "c"
node = { id = 1, data = "d" }
member = [{ id = 1, peer = "127.0.0.1:1", client = "127.0.0.1:2", admin = "127.0.0.1:3" }]
access.oidc = { issuer = %q, audience = "bank", user_claim = "sub", roles_claim = "groups", roles = { staff = ["read"] }, refresh = %q }
`
	for refresh, wantWarning := range map[string]bool{"60s": false, " 60s": true, "1m\t": true} {
		c, err := config.Parse("f", fmt.Appendf(nil, file, testIssuer, refresh), config.Overrides{})
		check(t, err)
		var log strings.Builder
		v := New(c.Access.OIDC, nil, slog.New(slog.NewTextHandler(&log, nil)))
		if v.config.Refresh != time.Minute || strings.Contains(log.String(), "access.oidc.refresh") != wantWarning {
			t.Errorf("%q: Refresh = %v, want 1m and a warning only for whitespace; log:\n%s", refresh, v.config.Refresh, &log)
		}
	}
}
