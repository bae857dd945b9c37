package certs

import (
	"crypto/tls"
	"fmt"

	"github.com/connectraft/connect/internal/system/input"
)

// ConfigureClient reads the files of a client into config. It skips the CA if CA is empty, and the
// client's certificate if Cert is empty. Unlike [Load], it leaves the verification of that
// certificate to the nodes, which may trust other CAs than the client does.
func (f Files) ConfigureClient(config *tls.Config) (err error) {
	if f.CA != "" {
		if config.RootCAs, err = parseFile("CA", f.CA, ParseRoots); err != nil {
			return err
		}
	}
	if f.Cert == "" {
		return nil
	}

	chain, err := parseFile("certificate", f.Cert, parseChain)
	if err != nil {
		return err
	}
	own, err := parseFile("key", f.Key, func(key []byte) (tls.Certificate, error) {
		return withKey(chain, key)
	})
	config.Certificates = []tls.Certificate{own}
	return err
}

// parseFile reads and parses a file. The error names the file and its purpose.
func parseFile[T any](purpose, path string, parse func([]byte) (T, error)) (parsed T, _ error) {
	text, err := ReadFile(path)
	if err == nil {
		parsed, err = parse(text)
	}
	if err != nil {
		return parsed, fmt.Errorf("%s file %q: %s", purpose, path, input.WhyUnreadable(path, err))
	}
	return parsed, nil
}
