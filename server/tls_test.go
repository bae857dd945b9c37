package server_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/example/seats/seats"
	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/security/certs"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/resptest"
	"github.com/connectraft/connect/server"
)

// identities maps a kind of client to its TLS config.
type identities map[string]*tls.Config

// writeCertificates creates a CA and certificates. It returns the TLS settings of node 1, and the configs of its clients.
func writeCertificates(t *testing.T) (config.TLS, identities) {
	t.Helper()
	dir := t.TempDir()
	ca, own, err := certs.NewAuthority("test")
	if err != nil {
		t.Fatal(err)
	}
	write := func(name string, pair certs.Pair) {
		for _, file := range []struct {
			name string
			text []byte
		}{{name + ".crt", pair.Cert}, {name + ".key", pair.Key}} {
			if err := os.WriteFile(filepath.Join(dir, file.name), file.text, 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
	write("ca", own)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(own.Cert)
	known := identities{"TLS": {RootCAs: roots}}
	for name, uri := range map[string]string{"node": certs.NodeName("test", 1), "operator": certs.OperatorName("test"),
		"client": certs.ClientName("test"), "client of another cluster": certs.ClientName("other")} {
		pair, err := ca.Issue(uri, []string{"127.0.0.1"})
		if err != nil {
			t.Fatal(err)
		}
		write(name, pair)
		certificate, err := tls.X509KeyPair(pair.Cert, pair.Key)
		if err != nil {
			t.Fatal(err)
		}
		known[name] = &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{certificate}}
	}
	return config.TLS{Cert: dir + "/node.crt", Key: dir + "/node.key", CA: dir + "/ca.crt"}, known
}

// tryPort sends one request to a server's port, using TLS unless identity is nil.
func tryPort(t *testing.T, s *server.Server, port string, identity *tls.Config) error {
	switch port {
	case "RESP":
		conn, err := nettest.Dial(t, s.ClientAddr().String())
		if err != nil {
			return err
		}
		defer conn.Close()
		if identity != nil {
			identity = identity.Clone()
			identity.ServerName = "127.0.0.1"
			conn = tls.Client(conn, identity)
		}
		reply, err := resptest.New(conn).Do("ping", waitMax)
		if err == nil && reply != "+PONG" {
			err = fmt.Errorf("reply %q", reply)
		}
		return err
	case "binary":
		c := openClientWith(t, client.Options{Addresses: []string{s.ClientAddr().String()}, TLS: identity, Timeout: rejectionTimeout})
		_, err := seats.Holder.Call(t.Context(), c, "12A")
		return err
	}
	address, path := s.HTTPAddr(), "/holder?seat=12A"
	if port == "admin" {
		address, path = s.AdminAddr(), "/status"
	}
	scheme := "http"
	if identity != nil {
		scheme = "https"
	}
	response, err := webClient(t, identity).Get(scheme + "://" + address.String() + path)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(response.Body)
		return fmt.Errorf("%s: %s", response.Status, text)
	}
	return nil
}

// rejectionTimeout is the timeout for calls that no node accepts, which the client keeps retrying.
const rejectionTimeout = 200 * time.Millisecond

// The test covers every combination of port, TLS mode and client identity.
func TestTLSModes(t *testing.T) {
	t.Parallel()
	callers := []string{"no TLS", "TLS", "client of another cluster", "client", "operator"}
	for _, test := range []struct {
		mode               string
		atClients, atAdmin string // y or n for each of callers: whether it is served
	}{
		{"off", "ynnnn", "ynnnn"},
		{"optional", "yyyyy", "yyyyy"},
		{"tls", "nyyyy", "nyyyy"},
		{"mutual", "nnnyy", "nnnny"},
	} {
		t.Run(test.mode, func(t *testing.T) {
			t.Parallel()
			nettest.Virtual(t, func(t *testing.T) {
				files, known := writeCertificates(t)
				cfg := anyPort(t)
				cfg.TLS = files
				cfg.TLS.Clients, cfg.TLS.Operators = test.mode, test.mode
				s := openWith(t, cfg, seatsService(), server.Options{})
				for _, port := range []string{"RESP", "binary", "HTTP", "admin"} {
					served := test.atClients
					if port == "admin" {
						served = test.atAdmin
					}
					for i, identity := range callers {
						err := tryPort(t, s, port, known[identity])
						if want := served[i] == 'y'; want != (err == nil) {
							t.Errorf("%s, %s: %v; want it served: %v", port, identity, err, want)
						}
					}
				}
			})
		})
	}
}

func TestStatusWarnsBeforeTheCertificateExpires(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		cfg := anyPort(t)
		cfg.TLS, _ = writeCertificates(t)
		cfg.TLS.Clients, cfg.TLS.Operators = "off", "off"
		time.Sleep((5*365 - 10) * 24 * time.Hour) // virtual time, until 10 days before the expiry
		openWith(t, cfg, seatsService(), server.Options{})

		var view overview.Cluster
		_, body := get(t, cfg, "/v1/cluster")
		if err := json.Unmarshal([]byte(body), &view); err != nil {
			t.Fatal(err)
		}
		if view.Verdict != "" || len(view.Warnings) != 1 || !strings.Contains(view.Warnings[0].Text, "certificate expires on 2004-12-30") {
			t.Errorf("got the verdict %q and the warnings %v, want a healthy cluster and the date of the expiry", view.Verdict, view.Warnings)
		}
	})
}

// A client that pools its connections must be served as soon as it has replaced a certificate that the node rejects.
func TestRejectedCertificateEndsItsHTTPConnection(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		files, known := writeCertificates(t)
		cfg := anyPort(t)
		cfg.TLS = files
		cfg.TLS.Clients, cfg.TLS.Operators = "mutual", "mutual"
		s := openWith(t, cfg, seatsService(), server.Options{})

		for _, target := range []string{s.HTTPAddr().String() + "/openapi.json", s.AdminAddr().String() + "/status"} {
			var identity string
			tlsConfig := known["TLS"].Clone()
			tlsConfig.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
				return &known[identity].Certificates[0], nil
			}
			pool := &http.Transport{DialContext: nettest.Dialer(t).DialContext, TLSClientConfig: tlsConfig, MaxConnsPerHost: 1}
			web := webUser{t: t, client: &http.Client{Transport: pool}, url: "https://" + target}

			identity = "client of another cluster"
			web.start("GET", "", "")().expect(http.StatusForbidden, "certificate")
			identity = "operator"
			web.start("GET", "", "")().expect(http.StatusOK, "")
			pool.CloseIdleConnections()
		}
	})
}

// truncationConn reports the end of a connection as an error. Above it, TLS returns io.EOF only after the closing alert.
type truncationConn struct{ net.Conn }

func (c truncationConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if err == io.EOF {
		err = errors.New("the connection ended without the closing alert")
	}
	return n, err
}

func TestHTTPSConnectionsEndWithTheClosingAlert(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"optional", "tls"} {
		nettest.Virtual(t, func(t *testing.T) {
			files, known := writeCertificates(t)
			cfg := anyPort(t)
			cfg.TLS = files
			cfg.TLS.Clients, cfg.TLS.Operators = mode, mode
			s := openWith(t, cfg, seatsService(), server.Options{})

			tlsConfig := known["TLS"].Clone()
			tlsConfig.ServerName = "127.0.0.1"
			send := func(address net.Addr, request string) net.Conn {
				conn := tls.Client(truncationConn{dialAt(t, address.String()).conn}, tlsConfig)
				if _, err := io.WriteString(conn, request); err != nil {
					t.Fatal(err)
				}
				return conn
			}
			expectAlert := func(name string, conn net.Conn) {
				if text, err := io.ReadAll(conn); err != nil || len(text) == 0 {
					t.Errorf("mode %s, %s: got %.20q, %v, want a response and the alert", mode, name, text, err)
				}
			}

			for _, address := range []net.Addr{s.HTTPAddr(), s.AdminAddr()} {
				idle := send(address, "GET /none HTTP/1.1\r\nHost: node\r\n\r\n")
				defer expectAlert("idle until the node stops", idle)
				expectAlert("HTTP/1.0", send(address, "GET /none HTTP/1.0\r\n\r\n"))
			}
			closeServer(t, s)
		})
	}
}

// The Go client reports the cause of each TLS failure, and that the write was definitely not applied.
func TestGoClientReportsTLSErrors(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		files, known := writeCertificates(t)
		cfg := anyPort(t)
		cfg.TLS = files
		cfg.TLS.Clients = "mutual"
		s := openWith(t, cfg, seatsService(), server.Options{})
		for name, test := range map[string]struct {
			identity *tls.Config
			kind     error
			wantText string
		}{
			"without a certificate": {known["TLS"], client.ErrRefused, "certificate required"},
			"of another cluster":    {known["client of another cluster"], client.ErrRefused, "bad certificate"},
			"without a trusted CA":  {&tls.Config{RootCAs: x509.NewCertPool()}, client.ErrUnavailable, x509.UnknownAuthorityError{}.Error()},
			"without TLS":           {nil, client.ErrUnavailable, "this port requires TLS"},
		} {
			c := openClientWith(t, client.Options{Addresses: []string{s.ClientAddr().String()}, TLS: test.identity,
				Timeout: 2 * time.Second, Dialer: stallingDialer{nettest.Dialer(t), time.Now().Add(time.Second)}})
			_, err := seats.Reserve.Call(t.Context(), c, seats.ReserveArgs{Seat: "12A", Who: "ann", For: time.Minute})
			if !errors.Is(err, test.kind) || errors.Is(err, client.ErrUnknown) || !strings.Contains(err.Error(), test.wantText) {
				t.Errorf("a client %s: %v; want %v containing %q", name, err, test.kind, test.wantText)
			}
		}
	})
}

// stallingDialer blocks all dials after the time from. The client's deadline therefore never expires during a retry that has sent its
// write, whose outcome would be unknown.
type stallingDialer struct {
	client.Dialer
	from time.Time
}

func (d stallingDialer) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	if time.Now().Before(d.from) {
		return d.Dialer.DialContext(ctx, network, address)
	}
	<-ctx.Done()
	return nil, ctx.Err()
}

func TestCertificateExpiryMetrics(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		cfg := anyPort(t)
		var known identities
		cfg.TLS, known = writeCertificates(t)
		s := openWith(t, cfg, seatsService(), server.Options{})
		response, err := webClient(t, known["operator"]).Get("https://" + s.AdminAddr().String() + "/metrics")
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		text, _ := io.ReadAll(response.Body)
		chain := response.TLS.VerifiedChains[0]
		for name, c := range map[string]*x509.Certificate{"node": chain[0], "ca": chain[1], "operator": known["operator"].Certificates[0].Leaf} {
			want := fmt.Sprintf("connect_certificate_expires_timestamp_seconds{certificate=%q} %g\n", name, float64(c.NotAfter.Unix()))
			if !strings.Contains(string(text), want) {
				t.Errorf("/metrics lacks %s", want)
			}
		}
	})
}
