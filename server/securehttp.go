package server

import (
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"sync"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/security/certs"
)

// listener returns a listener for HTTP that asks for TLS as a key of [tls] says.
func (s *security) listener(l net.Listener, demand string) net.Listener {
	if demand == tlsOff {
		return l
	}
	config := &tls.Config{MinVersion: tls.VersionTLS13,
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
			if demand != tlsMutual {
				return s.keeper.Config(), nil
			}
			c := s.keeper.Config().Clone()
			c.ClientAuth = tls.RequestClientCert // the handler checks it, and can say what is wrong with it
			c.SessionTicketsDisabled = true
			return c, nil
		}}
	if demand == tlsOptional {
		return &eitherListener{l, config}
	}
	return tls.NewListener(l, config)
}

// guardAdmin refuses operators without the right certificate, if they need one. Probes have none.
func (s *security) guardAdmin(next http.Handler) http.Handler {
	if s.Operators != tlsMutual {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		isProbe := r.URL.Path == "/healthz" || r.URL.Path == "/readyz"
		err := certs.CheckOperator(r.TLS.PeerCertificates, s.keeper.Set().Roots(), s.cluster)
		if err != nil && !isProbe {
			answerErrorStatus(w, http.StatusForbidden, &admin.Error{Kind: admin.KindForbidden, Outcome: admin.NotDone,
				Message: err.Error()})
			return
		}
		next.ServeHTTP(w, r)
	})
}

// guardClients refuses clients without the right certificate, if they need one.
func (s *security) guardClients(next http.Handler) http.Handler {
	if s.Clients != tlsMutual {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := certs.CheckClient(r.TLS.PeerCertificates, s.keeper.Set().Roots(), s.cluster); err != nil {
			answerFailure(w, http.StatusForbidden, "CERT", err.Error(), nil)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// eitherListener accepts connections with and without TLS.
type eitherListener struct {
	net.Listener
	config *tls.Config
}

func (l *eitherListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &eitherConn{Conn: conn, config: l.config}, nil
}

// eitherConn finds out with the first read whether its client speaks TLS.
type eitherConn struct {
	net.Conn
	config *tls.Config
	once   sync.Once
	over   net.Conn // to read and to write; of once
	err    error    // likewise
}

func (c *eitherConn) begin() {
	first := make([]byte, 1)
	if _, c.err = io.ReadFull(c.Conn, first); c.err != nil {
		return
	}
	c.over = certs.Unread(c.Conn, first)
	if first[0] == certs.RecordStart {
		c.over = tls.Server(c.over, c.config)
	}
}

func (c *eitherConn) Read(b []byte) (int, error) {
	if c.once.Do(c.begin); c.err != nil {
		return 0, c.err
	}
	return c.over.Read(b)
}

func (c *eitherConn) Write(b []byte) (int, error) {
	if c.once.Do(c.begin); c.err != nil {
		return 0, c.err
	}
	return c.over.Write(b)
}

// NetConn returns the connection under TLS.
func (c *eitherConn) NetConn() net.Conn { return c.Conn }
