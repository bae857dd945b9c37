package server_test

import (
	"net/http"
	"path/filepath"
	"testing"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/test/nettest"
)

const pageOrigin = "https://app.example.com"

func (r webResponse) expectHeader(name, want string) webResponse {
	r.t.Helper()
	if got := r.Header.Get(name); got != want {
		r.t.Errorf("%s is %q, want %q", name, got, want)
	}
	return r
}

func TestCORS(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		const allow, preflight = "Access-Control-Allow-Origin", "Access-Control-Request-Method: POST"
		users := filepath.Join(t.TempDir(), "users.toml")
		writeUsers(t, users, "ops")
		_, s := openBoard(t, func(c *config.Config) { c.HTTP.Origins, c.Access.Users = []string{pageOrigin}, users })
		anonymous := newWebUser(t, s, nil, "Origin: "+pageOrigin)
		anonymous.start("OPTIONS", "/pin", "", preflight, "Access-Control-Request-Headers: authorization,idempotency-key")().
			expect(204, "").expectHeader(allow, pageOrigin).expectHeader("Access-Control-Allow-Headers", "authorization,idempotency-key")
		anonymous.get().expect(401, "NOAUTH").expectHeader(allow, pageOrigin)

		u := newWebUser(t, s, nil, "Authorization: Bearer "+opsToken)
		u.start("POST", "/pin", `{"key":"a","text":"one"}`, "Origin: "+pageOrigin)().expect(200, "true").expectHeader(allow, pageOrigin)
		for _, other := range []string{"null", "http://app.example.com", pageOrigin + ":8443", pageOrigin + ".test"} {
			u.start("OPTIONS", "/pin", "", preflight, "Origin: "+other)().expect(403, "http.origins").expectHeader(allow, "")
			u.start("POST", "/pin", `{"key":"a","text":"two"}`, "Origin: "+other)().expect(403, "http.origins")
			u.get("Sec-Fetch-Site: same-origin", "Referer: "+other+"/").expect(403, "http.origins")
		}
		u.get("Sec-Fetch-Site: cross-site").expect(403, "http.origins")
		u.get("Sec-Fetch-Site: same-origin", "Referer: "+pageOrigin+"/index.html").expect(200, "one")
		u.get("Origin: "+pageOrigin).expect(200, "one").
			expectHeader("Access-Control-Expose-Headers", "Connect-Id, Connect-Anew, Retry-After, WWW-Authenticate, Connect-Temporary")
		u.get("Origin: "+pageOrigin, acceptEvents).expectHeader(allow, pageOrigin).expectResult(`"one"`)
		u.get().expect(200, "one").expectHeader(allow, "")
	})
}

// With Referrer-Policy: no-referrer, only the Host header identifies a page that shares a proxy with the port.
func TestSameOriginPageWithoutReferrer(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		_, s := openBoard(t, func(c *config.Config) { c.HTTP.Origins = []string{pageOrigin, "http://localhost:5173"} })
		for _, c := range []struct {
			host, site, origin string
			want               int
		}{
			{"app.example.com", "same-origin", "", 200}, {"app.example.com", "same-origin", "null", 200},
			{"localhost:5173", "same-origin", "", 200}, {"other.example.com", "same-origin", "", 403},
			{"app.example.com", "same-site", "", 403}, {"app.example.com", "cross-site", "null", 403},
		} {
			request, _ := http.NewRequest(http.MethodGet, "http://"+s.HTTPAddr().String()+"/openapi.json", nil)
			request.Host = c.host
			request.Header = http.Header{"Sec-Fetch-Site": {c.site}, "Origin": {c.origin}, "X-Forwarded-Host": {"app.example.com"}}
			if status, _ := do(t, request); status != c.want {
				t.Errorf("%+v: got status %d", c, status)
			}
		}
	})
}
