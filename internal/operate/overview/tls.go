package overview

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"net"

	"github.com/connectraft/connect/internal/system/dial"
)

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
