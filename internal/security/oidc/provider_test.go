package oidc

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/nettest"
)

func TestTokenFile(t *testing.T) {
	var path atomic.Value // URL path of the key set; also serves as the current token
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		credentials := r.Header.Get("Authorization")
		switch {
		case r.URL.Path == "/moved":
			http.Redirect(w, r, "/private", http.StatusFound)
		case r.URL.Path == "/public" && credentials != "":
			t.Error("the token was sent for public keys")
		case r.URL.Path != "/public" && credentials != fmt.Sprint("Bearer ", path.Load()):
			w.WriteHeader(http.StatusForbidden)
		default:
			fmt.Fprintf(w, `{"issuer":"http://%s","jwks_uri":"http://%[1]s/%s","keys":[]}`, r.Host, path.Load())
		}
	}))
	defer s.Close()
	file := filepath.Join(t.TempDir(), "token")
	p := newProvider(s.URL, file, nil)
	for name, succeeds := range map[string]bool{"private": true, "public": true, "moved": false} {
		path.Store(name)
		check(t, os.WriteFile(file, []byte(name+"\n"), 0o600))
		if _, err := p.fetchKeys(t.Context()); (err == nil) != succeeds {
			t.Errorf("%s keys: error %v", name, err)
		}
	}
}

func TestSilentProviderLeaksNoConnection(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		l := nettest.Listen(t)
		p := newProvider("https://"+l.Addr().String(), "", nettest.Dialer(t))
		p.transport.Proxy = nil
		go func() { _, _ = p.fetchKeys(t.Context()) }()
		conn, err := l.Accept()
		check(t, err)
		defer conn.Close()
		check(t, conn.SetReadDeadline(time.Now().Add(2*fetchTimeout)))
		if _, err := io.Copy(io.Discard, conn); err != nil {
			t.Errorf("the connection outlived the fetch: %v", err)
		}
	})
}
