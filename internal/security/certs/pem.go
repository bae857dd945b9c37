package certs

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"regexp"
	"strings"

	"github.com/connectraft/connect/internal/system/input"
)

var (
	beginLine  = regexp.MustCompile(`(?m)^-----BEGIN [A-Z0-9 ]+-----\s*$`)
	endOfBlock = regexp.MustCompile(`(?m)^-----END [A-Z0-9 ]+-----`)
)

// tidy separates files that were joined without a newline, because package pem silently skips the
// blocks that it cannot read. It returns nothing for a quoted text, whose first block would be skipped.
func tidy(file []byte) []byte {
	text := strings.ReplaceAll(input.Text(file), "\ufeff", "")
	if input.Unquote(text) != text {
		return nil
	}
	return []byte(endOfBlock.ReplaceAllString(text, "$0\n"))
}

// blocks returns the blocks of a PEM file whose type ends with kind.
func blocks(file []byte, kind string) (found []*pem.Block) {
	for block, rest := pem.Decode(tidy(file)); block != nil; block, rest = pem.Decode(rest) {
		if strings.HasSuffix(block.Type, kind) {
			found = append(found, block)
		}
	}
	return found
}

// errNone says why a file has no PEM block of a kind.
func errNone(file []byte, kind string) error {
	text := "no " + strings.ToLower(kind) + " found"
	decoded, _ := base64.StdEncoding.DecodeString(input.Trim(input.Text(file)))
	hasMarker := strings.Contains(input.Text(file), kind+"-----")
	switch {
	case len(bytes.TrimSpace(file)) == 0:
		text += ": the file is empty"
	case hasMarker && !beginLine.Match(tidy(file)):
		text += ": the PEM data is quoted, indented or commented out, or has lost its newlines"
	case hasMarker:
		text += ": the PEM data is truncated or corrupt"
	case beginLine.Match(decoded):
		text += ": the PEM data has an extra layer of base64 encoding"
	case file[0] == 0x30 && len(file) > 1 && file[1] > 0x80: // an ASN.1 sequence
		text += ": the file is binary (DER or PKCS #12)"
	}
	return errors.New(text)
}

// parseChain returns the certificates in a PEM file, of which there is at least one.
func parseChain(file []byte) (chain []*x509.Certificate, err error) {
	for _, block := range blocks(file, "CERTIFICATE") {
		if block.Type != "CERTIFICATE" {
			continue
		}
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, err
		}
		chain = append(chain, c)
	}
	if len(chain) == 0 {
		return nil, errNone(file, "CERTIFICATE")
	}
	return chain, nil
}

// ParseRoots returns the CAs in a PEM file. It skips those that it cannot parse, as a system's bundle may have some.
func ParseRoots(file []byte) (Roots, error) {
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(tidy(file)) {
		return nil, errNone(file, "CERTIFICATE")
	}
	return roots, nil
}

// withKey joins a chain with the first key in a file. It moves the certificate of the key to the front:
// some CAs deliver the root first.
func withKey(chain []*x509.Certificate, keyFile []byte) (own tls.Certificate, err error) {
	keys := blocks(keyFile, "PRIVATE KEY")
	if len(keys) == 0 {
		return own, errNone(keyFile, "PRIVATE KEY")
	}
	key := keys[0]
	if strings.HasPrefix(key.Type, "ENCRYPTED") || key.Headers["DEK-Info"] != "" {
		return own, errors.New("the key is encrypted with a passphrase (decrypt it with `openssl pkey`)")
	}

	for i, leaf := range chain {
		own, err = tls.X509KeyPair(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: leaf.Raw}), pem.EncodeToMemory(key))
		if err != nil {
			continue
		}
		copy(chain[1:], chain[:i])
		chain[0], own.Leaf = leaf, leaf
		for _, c := range chain[1:] {
			own.Certificate = append(own.Certificate, c.Raw)
		}
		return own, nil
	}
	return own, errors.New(strings.TrimPrefix(err.Error(), "tls: "))
}
