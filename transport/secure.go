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

	"github.com/connectraft/connect/internal/operate/generation"
	"github.com/connectraft/connect/internal/raft/lifeid"
	"github.com/connectraft/connect/internal/security/certs"
)

// With TLS both sides prove who they are: a certificate is for one node of one cluster (see internal/security/certs). The
// dialler checks that of the acceptor within the TLS handshake. The acceptor checks that of the dialler against its
// hello, and refuses it in the welcome, which can say why. Before that it reads nothing but the hello.

// recordBytes is the most that TLS encrypts as one.
const recordBytes = 16 << 10

// secureConn is a connection with TLS whose Close never waits, as that of a TCP connection. It says no farewell,
// which would have to be written: frames have lengths, so nothing can be cut off without notice.
type secureConn struct {
	*tls.Conn
	roots certs.Roots
}

func (c *secureConn) Close() error { return c.NetConn().Close() }

// Read returns io.EOF also for an end without a farewell.
func (c *secureConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if errors.Is(err, io.ErrUnexpectedEOF) {
		err = io.EOF
	}
	return n, err
}

// config returns that of the next connection.
func (o *Options) config() *tls.Config {
	c := o.TLS().Clone()
	c.DynamicRecordSizingDisabled = true // for browsers
	c.SessionTicketsDisabled = true      // connections last, and each is held to the present certificates
	return c
}

// dial opens a connection to a node. The name is resolved anew each time.
func (t *Transport) dial(ctx context.Context, address string, target uint64) (net.Conn, error) {
	conn, err := t.options.Dial(ctx, address)
	if err != nil || t.options.TLS == nil {
		return conn, err
	}
	secure, err := t.encrypt(ctx, conn, target)
	if err == nil {
		return secure, nil
	}
	conn.Close()
	if _, isWrong := errors.AsType[*certificateError](err); t.options.TLSOptional && !isWrong && ctx.Err() == nil {
		return t.options.Dial(ctx, address) // the node may not have TLS yet
	}
	return nil, err
}

// certificateError tells that the node at an address did not prove to be the one that was dialled.
type certificateError struct {
	err         error
	isOfAnother bool   // it has proved to be another node of this cluster
	peer        uint64 // that node, if it is a peer
}

func (e *certificateError) Error() string { return e.err.Error() }

// wrongCertificate adds to err whose certificate was shown instead.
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

// encrypt is the dialler's side of the TLS handshake.
func (t *Transport) encrypt(ctx context.Context, conn net.Conn, target uint64) (net.Conn, error) {
	config := t.options.config()
	// The id of the node is checked instead of the name of a host.
	config.InsecureSkipVerify = true
	config.VerifyConnection = func(s tls.ConnectionState) error {
		if err := t.checkNode(s.PeerCertificates, config.RootCAs, target); err != nil {
			err = fmt.Errorf("node %d does not prove who it is: %w", lifeid.Member(target), err)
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
	return nil, fmt.Errorf("TLS with node %d: %s; perhaps it has no [tls] in its configuration", lifeid.Member(target), reasonOf(err))
}

// checkNode checks that a certificate belongs to a node of this cluster. A certificate names the cluster without its
// generation, and so stays valid after a recovery.
func (t *Transport) checkNode(chain []*x509.Certificate, roots certs.Roots, id uint64) error {
	cluster, _ := generation.Split(t.options.ClusterID)
	return certs.CheckNode(chain, roots, cluster, lifeid.Member(id))
}

// begin is the acceptor's side of the TLS handshake, if there is one. A peer without TLS is told in the welcome that it
// needs it.
func (t *Transport) begin(conn net.Conn) (net.Conn, error) {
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
	config := t.options.config()
	config.ClientAuth = tls.RequestClientCert
	c := tls.Server(conn, config)
	if err := c.Handshake(); err != nil {
		return conn, fmt.Errorf("TLS: %s", reasonOf(err))
	}
	return &secureConn{c, config.RootCAs}, nil
}

// identify holds the connection of a dialler to what its hello says.
func (t *Transport) identify(conn net.Conn, h hello) (refusalReason, string) {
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
		return unproven, fmt.Sprintf("node %d takes peers with TLS only: node %d needs [tls] in its configuration",
			t.options.NodeID, lifeid.Member(h.node))
	}
	if err := t.checkNode(chain, roots, h.node); err != nil {
		return unproven, fmt.Sprintf("node %d does not prove who it is: %v", lifeid.Member(h.node), err)
	}
	return accepted, ""
}
