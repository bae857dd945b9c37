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

	files := certs.Files{CA: CertFile(dir, CAFile), Cert: CertFile(dir, ClientFile), Key: KeyFile(dir, ClientFile)}
	for _, path := range []string{files.Cert, files.Key} {
		if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
			files.Cert = ""
		}
	}
	secure := new(tls.Config)
	if err := files.ConfigureClient(secure); err != nil {
		return nil, fmt.Errorf("the client ports require TLS: %w", err)
	}
	return secure, nil
}
