// Package dial opens connections despite slow name servers, and with TLS over any dialer. The Dialer of crypto/tls takes only a
// [net.Dialer].
package dial

import (
	"cmp"
	"context"
	"crypto/tls"
	"net"
	"net/url"
	"strings"
)

// Dialer opens connections, as a [net.Dialer] does.
type Dialer interface {
	DialContext(ctx context.Context, network, address string) (net.Conn, error)
}

// Or returns d, or a new [System] if d is nil.
func Or(d Dialer) Dialer { return cmp.Or[Dialer](d, new(System)) }

// TLS connects to host:port and completes the handshake before ctx ends. If config has no ServerName, the other side has to
// prove that it is the host. config must not be nil.
func TLS(ctx context.Context, d Dialer, address string, config *tls.Config) (net.Conn, error) {
	socket, err := d.DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	if config.ServerName == "" {
		config = config.Clone()
		config.ServerName = CertificateHost(address) // without a host the handshake fails
	}
	conn := tls.Client(socket, config)
	if err := conn.HandshakeContext(ctx); err != nil {
		_ = socket.Close()
		return nil, err
	}
	return conn, nil
}

// CertificateHost returns the host of host:port as a certificate names it: without the zone of an IPv6 address.
func CertificateHost(address string) string {
	host, _, _ := net.SplitHostPort(address)
	host, _, _ = strings.Cut(host, "%")
	return host
}

// URL returns the URL of host:port, without a path. A URL is stricter than a dialer: it escapes the zone of an IPv6 address, and
// has brackets only around such an address.
func URL(scheme, address string) string {
	if host, port, err := net.SplitHostPort(address); err == nil {
		address = net.JoinHostPort(host, port)
	}
	return (&url.URL{Scheme: scheme, Host: address}).String()
}
