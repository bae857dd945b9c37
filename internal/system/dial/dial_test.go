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

// TestTLSChecksTheName connects to a server whose certificate is for 127.0.0.1 and example.com.
func TestTLSChecksTheName(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		s := &httptest.Server{Listener: nettest.Listen(t), Config: &http.Server{ErrorLog: log.New(io.Discard, "", 0)}}
		s.StartTLS()
		defer s.Close()
		roots := x509.NewCertPool()
		roots.AddCert(s.Certificate())
		for name, isTaken := range map[string]bool{"": true, "example.com": true, "other.test": false} {
			config := &tls.Config{RootCAs: roots, ServerName: name}
			conn, err := dial.TLS(t.Context(), nettest.Dialer(t), s.Listener.Addr().String(), config)
			if err == nil {
				_ = conn.Close()
			}
			if _, isWrong := errors.AsType[x509.HostnameError](err); isTaken && err != nil || !isTaken && !isWrong {
				t.Errorf("the name %q: %v, want it taken: %v", name, err, isTaken)
			}
			if config.ServerName != name {
				t.Errorf("the name %q in the configuration of the caller was changed to %q", name, config.ServerName)
			}
		}
	})
}
