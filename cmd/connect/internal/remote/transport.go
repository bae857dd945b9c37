package remote

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/security/certs"
	"github.com/connectraft/connect/internal/system/dial"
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

// Transport holds the HTTP client and URL scheme for a cluster's admin ports.
type Transport struct {
	Scheme string // http or https
	HTTP   *http.Client
	certs  string // directory of the client certificate; empty without TLS
}

// dialer opens all connections to admin ports.
var dialer = new(dial.System)

// withRequestTimeout returns the context for one request to address. RequestTimeout starts after name resolution, which may use half
// of the command's remaining time, so that one unresolvable member leaves time for the others.
func withRequestTimeout(ctx context.Context, address string) (context.Context, context.CancelFunc) {
	lookupCtx := ctx
	if end, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		lookupCtx, cancel = context.WithTimeout(ctx, time.Until(end)/2)
		defer cancel()
	}
	_, _ = dialer.Resolve(lookupCtx, address) // the dial reports any error
	return context.WithTimeout(ctx, RequestTimeout)
}

// PlainTransport returns a Transport without TLS.
func PlainTransport() Transport {
	transport := &http.Transport{DisableKeepAlives: true, Proxy: nil, DialContext: dialer.DialContext}
	return Transport{Scheme: "http", HTTP: &http.Client{Transport: transport}}
}

// transportFor returns the Transport that cfg requires. dir contains the operator certificate, and defaults to $CONNECT_CERTS or
// the CA's directory.
func transportFor(cfg *config.Config, dir string) (Transport, error) {
	t := cfg.TLS.ForNode(0)
	if !t.Enabled() || isPlain(t.Operators) {
		return PlainTransport(), nil
	}
	return TLSTransport(cmp.Or(dir, os.Getenv("CONNECT_CERTS"), filepath.Dir(t.CA)), cfg.Cluster.ID)
}

// isPlain reports whether a TLS mode accepts plaintext connections.
func isPlain(mode string) bool { return mode == "off" || mode == "optional" }

// TLSTransport returns a Transport that uses the certificates in dir. If cluster is empty, their cluster ID is used.
func TLSTransport(dir, cluster string) (Transport, error) {
	files := certs.Files{Cert: CertFile(dir, OperatorFile), Key: KeyFile(dir, OperatorFile), CA: CertFile(dir, CAFile)}
	set, err := certs.Load(files, "")
	if errors.Is(err, fs.ErrNotExist) {
		err = fmt.Errorf("%w\nset --certs or $CONNECT_CERTS to the directory created by `connect cert`", err)
	}
	if err != nil {
		return Transport{}, fmt.Errorf("the admin ports require a client certificate: %w", err)
	}
	config := set.Config().Clone()
	config.InsecureSkipVerify = true // VerifyConnection checks the node's identity instead of its host name
	config.VerifyConnection = func(s tls.ConnectionState) error {
		return certs.CheckAnyNode(s.PeerCertificates, set.Roots(), cmp.Or(cluster, set.Cluster()))
	}
	a := PlainTransport()
	a.Scheme, a.certs = "https", dir
	a.HTTP.Transport.(*http.Transport).DialTLSContext = overview.DialTLS(dialer, config)
	return a, nil
}

// ClientSettings returns the redis-cli flags for a cluster's client ports, and the URL scheme of its HTTP ports.
func ClientSettings(cfg *config.Config) (flags, scheme string) {
	if cfg.Access.Users != "" || cfg.Access.OIDC != nil {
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
