package main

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
	caFile       = "ca"
	operatorFile = "operator"
	clientFile   = "client"
)

func nodeFile(id any) string { return fmt.Sprintf("node-%v", id) }

func certFile(dir, name string) string { return filepath.Join(dir, name+".crt") }
func keyFile(dir, name string) string  { return filepath.Join(dir, name+".key") }

// route is how the admin ports of a cluster are reached.
type route struct {
	scheme string // http or https
	http   *http.Client
	certs  string // directory with the certificate that is shown; "" = none is
}

// plainRoute returns a route without TLS.
func plainRoute() route {
	return route{scheme: "http", http: &http.Client{Transport: &http.Transport{DisableKeepAlives: true, Proxy: nil}}}
}

// routeTo returns the route that a cluster file requires. dir has the operator's certificate; if it is empty,
// $CONNECT_CERTS or else the directory of the CA is used.
func routeTo(cfg *config.Config, dir string) (route, error) {
	t := cfg.TLS.Of(0)
	if !t.Enabled() || isPlain(t.Operators) {
		return plainRoute(), nil
	}
	return secureRoute(cmp.Or(dir, os.Getenv("CONNECT_CERTS"), filepath.Dir(t.CA)), cfg.Cluster.ID)
}

// isPlain reports whether ports with a value of [tls] take connections without TLS.
func isPlain(demand string) bool { return demand == "off" || demand == "optional" }

// secureRoute returns a route with the certificates in dir. If cluster is empty, the id in the certificates is used.
func secureRoute(dir, cluster string) (route, error) {
	files := certs.Files{Cert: certFile(dir, operatorFile), Key: keyFile(dir, operatorFile), CA: certFile(dir, caFile)}
	set, err := certs.Load(files, "")
	if errors.Is(err, fs.ErrNotExist) {
		err = fmt.Errorf("%w\nname the directory that `connect cert` has written with --certs or $CONNECT_CERTS", err)
	}
	if err != nil {
		return route{}, fmt.Errorf("the admin ports ask for a certificate: %w", err)
	}
	config := set.Config().Clone()
	config.InsecureSkipVerify = true // a node is known by its name in the certificate, wherever it is
	config.VerifyConnection = func(s tls.ConnectionState) error {
		return certs.CheckAnyNode(s.PeerCertificates, set.Roots(), cmp.Or(cluster, set.Cluster()))
	}
	a := plainRoute()
	a.scheme, a.certs = "https", dir
	a.http.Transport.(*http.Transport).DialTLSContext = overview.DialTLS(new(net.Dialer), config)
	return a, nil
}

// clientRoute returns what redis-cli needs to reach the client ports of a cluster, and the scheme of its HTTP ports.
func clientRoute(cfg *config.Config) (flags, scheme string) {
	if cfg.Access.Users != "" {
		flags = " --user NAME --askpass"
	}
	t := cfg.TLS.Of(0)
	if !t.Enabled() || isPlain(t.Clients) {
		return flags, "http"
	}
	flags += " --tls --cacert " + t.CA
	if dir := filepath.Dir(t.CA); t.Clients == "mutual" {
		flags += " --cert " + certFile(dir, clientFile) + " --key " + keyFile(dir, clientFile)
	}
	return flags, "https"
}
