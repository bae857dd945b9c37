package transport

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/connectraft/connect/internal/engine/identity/generation"
	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/internal/security/certs"
)

// With TLS both sides prove who they are: a certificate names one node of one cluster (see
// internal/security/certs). The dialler checks the acceptor's certificate within the TLS handshake. The
// acceptor checks the dialler's certificate against the hello, so that it can explain a refusal in the welcome.
// It reads nothing but the hello before that check.

// recordBytes is the maximum payload of a TLS record.
const recordBytes = 16 << 10

// secureConn is a TLS connection whose Close never blocks, because it sends no close_notify. That is safe:
// frames have lengths, so truncation is detected.
type secureConn struct {
	*tls.Conn
	roots certs.Roots
}

func (c *secureConn) Close() error { return c.NetConn().Close() }

// Read returns io.EOF even if the peer closes without a close_notify.
func (c *secureConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if errors.Is(err, io.ErrUnexpectedEOF) {
		err = io.EOF
	}
	return n, err
}

// tlsConfig returns the TLS configuration for the next connection.
func (o *Options) tlsConfig() *tls.Config {
	c := o.TLS().Clone()
	c.DynamicRecordSizingDisabled = true // small first records help only browsers
	c.SessionTicketsDisabled = true      // connections are long-lived, and each must check the current certificates
	return c
}

// dial opens a connection to a node within dialTimeout. The name is resolved again each time.
func (t *Transport) dial(ctx context.Context, address string, target uint64) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	conn, err := t.options.Dial(ctx, address)
	if err != nil || t.options.TLS == nil {
		return conn, err
	}
	secure, err := t.clientTLS(ctx, conn, target)
	if err == nil {
		return secure, nil
	}
	conn.Close()
	if _, isWrong := errors.AsType[*certificateError](err); t.options.TLSOptional && !isWrong && ctx.Err() == nil {
		return t.options.Dial(ctx, address) // the node may not have TLS yet
	}
	return nil, err
}

// certificateError reports that the node at an address did not prove to be the one that was dialled.
type certificateError struct {
	err         error
	isOfAnother bool   // the certificate is valid for another node of this cluster
	peer        uint64 // that node, if it is a peer
}

func (e *certificateError) Error() string { return e.err.Error() }

// wrongCertificate wraps err, and records which node the certificate belongs to.
func (t *Transport) wrongCertificate(chain []*x509.Certificate, roots certs.Roots, err error) *certificateError {
	cluster, _ := generation.Split(t.options.ClusterID)
	wrong := &certificateError{err: err, isOfAnother: certs.CheckAnyNode(chain, roots, cluster) == nil}
	for id := range *t.peers.Load() {
		if wrong.isOfAnother && t.checkNode(chain, roots, id) == nil {
			wrong.peer = id
			break
		}
	}
	return wrong
}

// clientTLS is the dialler's side of the TLS handshake.
func (t *Transport) clientTLS(ctx context.Context, conn net.Conn, target uint64) (net.Conn, error) {
	config := t.options.tlsConfig()
	// The id of the node is checked instead of the name of a host.
	config.InsecureSkipVerify = true
	config.VerifyConnection = func(s tls.ConnectionState) error {
		if err := t.checkNode(s.PeerCertificates, config.RootCAs, target); err != nil {
			err = fmt.Errorf("failed to authenticate node %d: %w", replicaid.Member(target), err)
			return t.wrongCertificate(s.PeerCertificates, config.RootCAs, err)
		}
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	c := tls.Client(conn, config)
	err := c.HandshakeContext(ctx)
	if _, isWrong := errors.AsType[*certificateError](err); isWrong || err == nil {
		return &secureConn{c, config.RootCAs}, err
	}
	if ctx.Err() != nil {
		return nil, err
	}
	return nil, fmt.Errorf("TLS handshake with node %d failed: %s; that node may have no [tls] in its configuration", replicaid.Member(target), reasonOf(err))
}

// checkNode checks that a certificate belongs to a node of this cluster. A certificate names the cluster without its
// generation, and so stays valid after a recovery.
func (t *Transport) checkNode(chain []*x509.Certificate, roots certs.Roots, id uint64) error {
	cluster, _ := generation.Split(t.options.ClusterID)
	return certs.CheckNode(chain, roots, cluster, replicaid.Member(id))
}

// serverTLS sets the handshake deadline and, if the dialler uses TLS, performs the acceptor's side of the TLS
// handshake. A dialler without TLS passes here, so that the welcome can tell it that TLS is required.
func (t *Transport) serverTLS(conn net.Conn) (net.Conn, error) {
	if err := conn.SetDeadline(time.Now().Add(handshakeTimeout)); err != nil || t.options.TLS == nil {
		return conn, err
	}
	first := make([]byte, 1)
	if _, err := io.ReadFull(conn, first); err != nil {
		return conn, err
	}
	conn = certs.Unread(conn, first)
	if first[0] != certs.RecordStart {
		return conn, nil
	}
	config := t.options.tlsConfig()
	config.ClientAuth = tls.RequestClientCert
	c := tls.Server(conn, config)
	if err := c.Handshake(); err != nil {
		return conn, fmt.Errorf("TLS: %s", reasonOf(err))
	}
	return &secureConn{c, config.RootCAs}, nil
}

// checkCertificate checks that the dialler's certificate is for the node that its hello names.
func (t *Transport) checkCertificate(conn net.Conn, h hello) (refusalReason, string) {
	if t.options.TLS == nil {
		return accepted, ""
	}
	var chain []*x509.Certificate
	var roots certs.Roots
	if c, ok := conn.(*secureConn); ok {
		chain, roots = c.ConnectionState().PeerCertificates, c.roots
	} else if t.options.TLSOptional {
		return accepted, ""
	} else {
		return unproven, fmt.Sprintf("node %d requires TLS for peer connections: node %d needs [tls] in its configuration",
			t.options.NodeID, replicaid.Member(h.node))
	}
	if err := t.checkNode(chain, roots, h.node); err != nil {
		return unproven, fmt.Sprintf("failed to authenticate node %d: %v", replicaid.Member(h.node), err)
	}
	return accepted, ""
}
