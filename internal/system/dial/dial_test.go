package dial_test

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/connectraft/connect/internal/system/dial"
	"github.com/connectraft/connect/internal/test/nettest"
)

// TestTLSVerifiesServerName connects to a server whose certificate is for 127.0.0.1 and example.com.
func TestTLSVerifiesServerName(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		s := &httptest.Server{Listener: nettest.Listen(t), Config: &http.Server{ErrorLog: log.New(io.Discard, "", 0)}}
		s.StartTLS()
		defer s.Close()
		roots := x509.NewCertPool()
		roots.AddCert(s.Certificate())
		for name, wantOK := range map[string]bool{"": true, "example.com": true, "other.test": false} {
			config := &tls.Config{RootCAs: roots, ServerName: name}
			conn, err := dial.TLS(t.Context(), nettest.Dialer(t), s.Listener.Addr().String(), config)
			if err == nil {
				_ = conn.Close()
			}
			if _, isMismatch := errors.AsType[x509.HostnameError](err); wantOK && err != nil || !wantOK && !isMismatch {
				t.Errorf("server name %q: got %v, want accepted: %v", name, err, wantOK)
			}
			if config.ServerName != name {
				t.Errorf("the caller's ServerName was changed from %q to %q", name, config.ServerName)
			}
		}
	})
}
