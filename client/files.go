package client

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"

	"github.com/connectraft/connect/internal/security/access"
	"github.com/connectraft/connect/internal/security/certs"
)

// openFiles checks the files that the options name, and sets Token and TLS accordingly.
func (o *Options) openFiles() error {
	if (o.CertFile == "") != (o.KeyFile == "") {
		return errors.New("want both CertFile and KeyFile, or neither")
	}

	if path := o.TokenFile; path != "" {
		first, err := access.ReadToken(path)
		if err != nil {
			return err
		}
		o.Token = func(context.Context) (string, error) { return access.RereadToken(path, first) }
	}

	if o.CAFile == "" && o.CertFile == "" {
		return nil
	}
	o.TLS = cmp.Or(o.TLS, new(tls.Config))
	_, err := o.currentTLS()
	return err
}

// currentTLS returns a copy of TLS, which must not be nil, with the current content of the files.
func (o *Options) currentTLS() (*tls.Config, error) {
	config := o.TLS.Clone()
	return config, certs.Files{CA: o.CAFile, Cert: o.CertFile, Key: o.KeyFile}.ConfigureClient(config)
}
