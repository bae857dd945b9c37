package remote

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/operate/admin"
)

func TestTokenFileIsReread(t *testing.T) {
	c := credentials{file: filepath.Join(t.TempDir(), "token"), token: "first"}
	for content, want := range map[string]string{"second\n": "Bearer second", "": "Bearer first"} {
		if err := os.WriteFile(c.file, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		request := httptest.NewRequest("GET", "/", nil)
		c.authorize(request)
		if got := request.Header.Get("Authorization"); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// demandLogin is an admin port with users. It omits the identity if cluster is empty, like release 0.14.
func demandLogin(cluster, uuid string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "" {
			status := admin.Status{Cluster: "ours", UUID: "ours", Release: "0.14"}
			status.Self.ID = 2
			_ = json.NewEncoder(w).Encode(status)
			return
		}

		if cluster != "" {
			status := admin.Status{Cluster: cluster, UUID: uuid, Release: "0.15"}
			status.Self.ID = 2
			text, _ := json.Marshal(status)
			w.Header().Set(admin.IdentityHeader, string(text))
		}
		w.Header().Set("WWW-Authenticate", admin.BearerChallenge)
		w.WriteHeader(http.StatusUnauthorized)
	}
}

func TestTokenIsSentOnlyToAnIdentifiedPort(t *testing.T) {
	respond := func(status int, body string) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(status)
			_, _ = io.WriteString(w, body)
		}
	}
	for name, test := range map[string]struct {
		port    http.HandlerFunc
		wantErr string // if empty, the port gets the token
	}{
		"a member":          {demandLogin("ours", "ours"), ""},
		"a member of 0.14":  {demandLogin("", ""), ""},
		"another cluster":   {demandLogin("theirs", "theirs"), `from cluster "theirs"`},
		"another UUID":      {demandLogin("ours", "theirs"), "of the same name"},
		"a port with TLS":   {respond(400, "Client sent an HTTP request to an HTTPS server."), "requires TLS"},
		"a proxy with TLS":  {respond(400, "The plain HTTP request was sent to HTTPS port"), "400"},
		"another program":   {respond(200, "ok"), "not valid JSON"},
		"another's sign-in": {respond(401, ""), "401"},
	} {
		var hasToken atomic.Bool
		port := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Header.Get("Authorization") != "" {
				hasToken.Store(true)
			}
			test.port(w, r)
		}))

		// The port's address is one that the configured member has advertised.
		c := &Cluster{ID: "ours", Transport: PlainTransport(), auth: credentials{token: "secret"},
			Configured: []config.Member{{ID: 1, Admin: "127.0.0.1:1"}}}
		c.identities.Store("127.0.0.1:1", identity{member: 1, uuid: "ours", isCurrent: true})
		_, err := c.Ask(t.Context(), admin.Member{ID: 2, Admin: port.Listener.Addr().String()}, FirstGroup)
		port.Close()

		isMember := test.wantErr == ""
		if hasToken.Load() != isMember {
			t.Errorf("%s: has received the token: %t", name, hasToken.Load())
		}
		if (err == nil) != isMember || err != nil && !strings.Contains(err.Error(), test.wantErr) {
			t.Errorf("%s: error = %v, want %q", name, err, test.wantErr)
		}
	}
}
