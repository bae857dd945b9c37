package remote

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/security/certs"
)

// clientCerts returns the certificate directory for the client ports, or "" if they do not require TLS.
func clientCerts(cfg *config.Config, named string) string {
	t := cfg.TLS.ForNode(0)
	if !t.Enabled() || isPlain(t.Clients) {
		return ""
	}
	return cmp.Or(named, os.Getenv("CONNECT_CERTS"), filepath.Dir(t.CA))
}

// ClientTLS returns the TLS configuration for the client ports, or nil without TLS. The client certificate is optional, because
// only clusters with mutual TLS require it.
func (c *Cluster) ClientTLS() (*tls.Config, error) {
	dir := c.clientCerts
	if dir == "" {
		return nil, nil
	}
	text, err := certs.ReadFile(CertFile(dir, CAFile))
	if err != nil {
		return nil, fmt.Errorf("the client ports require TLS: %w", err)
	}
	roots, err := certs.ParseRoots(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", CertFile(dir, CAFile), err)
	}
	cert, certErr := certs.ReadFile(CertFile(dir, ClientFile))
	key, keyErr := certs.ReadFile(KeyFile(dir, ClientFile))
	if err := cmp.Or(certErr, keyErr); errors.Is(err, fs.ErrNotExist) {
		return &tls.Config{RootCAs: roots}, nil
	} else if err != nil {
		return nil, err
	}
	own, err := certs.Pair{Cert: cert, Key: key}.Certificate()
	if err != nil {
		return nil, fmt.Errorf("%s: %w", CertFile(dir, ClientFile), err)
	}
	return &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{own}}, nil
}
