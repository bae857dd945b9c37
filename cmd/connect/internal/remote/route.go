package remote

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/security/certs"
)

// The names of the files that connect cert writes.
const (
	CAFile       = "ca"
	OperatorFile = "operator"
	ClientFile   = "client"
)

func NodeFile(id any) string { return fmt.Sprintf("node-%v", id) }

func CertFile(dir, name string) string { return filepath.Join(dir, name+".crt") }
func KeyFile(dir, name string) string  { return filepath.Join(dir, name+".key") }

// Route is how the admin ports of a cluster are reached.
type Route struct {
	Scheme string // http or https
	HTTP   *http.Client
	certs  string // directory with the certificate that is shown; "" = none is
}

// PlainRoute returns a route without TLS.
func PlainRoute() Route {
	return Route{Scheme: "http", HTTP: &http.Client{Transport: &http.Transport{DisableKeepAlives: true, Proxy: nil}}}
}

// routeTo returns the route that a cluster file requires. dir has the operator's certificate; if it is empty,
// $CONNECT_CERTS or else the directory of the CA is used.
func routeTo(cfg *config.Config, dir string) (Route, error) {
	t := cfg.TLS.ForNode(0)
	if !t.Enabled() || isPlain(t.Operators) {
		return PlainRoute(), nil
	}
	return SecureRoute(cmp.Or(dir, os.Getenv("CONNECT_CERTS"), filepath.Dir(t.CA)), cfg.Cluster.ID)
}

// isPlain reports whether ports with a value of [tls] take connections without TLS.
func isPlain(demand string) bool { return demand == "off" || demand == "optional" }

// SecureRoute returns a route with the certificates in dir. If cluster is empty, the id in the certificates is used.
func SecureRoute(dir, cluster string) (Route, error) {
	files := certs.Files{Cert: CertFile(dir, OperatorFile), Key: KeyFile(dir, OperatorFile), CA: CertFile(dir, CAFile)}
	set, err := certs.Load(files, "")
	if errors.Is(err, fs.ErrNotExist) {
		err = fmt.Errorf("%w\nset --certs or $CONNECT_CERTS to the directory created by `connect cert`", err)
	}
	if err != nil {
		return Route{}, fmt.Errorf("the admin ports require a client certificate: %w", err)
	}
	config := set.Config().Clone()
	config.InsecureSkipVerify = true // a node is known by its name in the certificate, wherever it is
	config.VerifyConnection = func(s tls.ConnectionState) error {
		return certs.CheckAnyNode(s.PeerCertificates, set.Roots(), cmp.Or(cluster, set.Cluster()))
	}
	a := PlainRoute()
	a.Scheme, a.certs = "https", dir
	a.HTTP.Transport.(*http.Transport).DialTLSContext = overview.DialTLS(new(net.Dialer), config)
	return a, nil
}

// ClientRoute returns what redis-cli needs to reach the client ports of a cluster, and the scheme of its HTTP ports.
func ClientRoute(cfg *config.Config) (flags, scheme string) {
	if cfg.Access.Users != "" {
		flags = " --user NAME --askpass"
	}
	t := cfg.TLS.ForNode(0)
	if !t.Enabled() || isPlain(t.Clients) {
		return flags, "http"
	}
	flags += " --tls --cacert " + t.CA
	if dir := filepath.Dir(t.CA); t.Clients == "mutual" {
		flags += " --cert " + CertFile(dir, ClientFile) + " --key " + KeyFile(dir, ClientFile)
	}
	return flags, "https"
}
