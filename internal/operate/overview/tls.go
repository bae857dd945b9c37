package overview

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/connectraft/connect/internal/system/dial"
)

// The situations of a member with which no TLS connection can be made.
const (
	CertificateExpired Situation = "certificate-expired"
	TLSFails           Situation = "tls-fails"
)

// tlsAdvice says what to do about a member with which TLS fails.
func (r *Row) tlsAdvice() *Advice {
	if strings.Contains(r.Error, "the certificate expired") { // in the words of package certs
		return &Advice{Situation: CertificateExpired, Text: fmt.Sprintf("Member %d runs, and its certificate has expired. Do not "+
			"restart it. Make new certificates where the key of the CA is, and copy them to the nodes, which read them within seconds.",
			r.ID), Command: "connect cert --renew"}
	}
	return &Advice{Situation: TLSFails, Text: fmt.Sprintf("Member %d runs, and TLS with it fails: check [tls] in the cluster file and "+
		"the certificates of both sides (docs/security.md).", r.ID)}
}

// TLSError says that a node runs, but the TLS handshake with it fails.
type TLSError struct{ Err error }

func (e *TLSError) Error() string { return e.Err.Error() }
func (e *TLSError) Unwrap() error { return e.Err }

// DialTLS returns a dial function that uses TLS. When the other side is there and TLS with it fails, the error has a
// [TLSError].
func DialTLS(dialer dial.Dialer, config *tls.Config) func(ctx context.Context, network, address string) (net.Conn, error) {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial.TLS(ctx, dialer, address, config)
		if _, ok := errors.AsType[*net.OpError](err); err != nil && !ok {
			err = &net.OpError{Op: "dial", Net: network, Err: &TLSError{Err: err}} // nothing was sent
		}
		return conn, err
	}
}

// WantsTLS reports whether an answer over HTTP comes from a node that takes TLS only.
func WantsTLS(answer []byte) bool {
	return bytes.Contains(answer, []byte("HTTPS server")) // in the words of net/http
}
