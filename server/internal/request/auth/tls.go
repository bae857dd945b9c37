package auth

import (
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"net/http"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/security/certs"
	"github.com/connectraft/connect/internal/system/dial"
	"github.com/connectraft/connect/node"
)

// TLS has the certificates of a server, and what each port demands of those who connect.
type TLS struct {
	config.TLS // as they are for this node
	cluster    string
	Keeper     *certs.Keeper // nil = no TLS
	dialer     dial.Dialer   // to other members
}

// What [tls] may demand on a port. The fourth value, "tls", demands TLS without a certificate.
const (
	TLSOff      = "off"
	TLSOptional = "optional"
	TLSMutual   = "mutual"
)

// OpenTLS reads the certificates, if there are any, and logs a warning about ports that anyone can use.
func OpenTLS(c *config.Config, dialer dial.Dialer, logger *slog.Logger) (*TLS, error) {
	s := &TLS{TLS: c.TLS.ForNode(c.Node.ID), cluster: c.Cluster.ID, dialer: dial.Or(dialer)}
	if !s.Enabled() {
		s.Peers, s.Clients, s.Operators = TLSOff, TLSOff, TLSOff
		if c.Listen.Public {
			logger.Warn("listen.public is true and TLS is disabled: " + exposure(c))
		}
		return s, nil
	}
	var err error
	files := certs.Files{Cert: s.Cert, Key: s.Key, CA: s.CA}
	s.Keeper, err = certs.Open(files, certs.NodeName(s.cluster, c.Node.ID), logger)
	if err != nil {
		return nil, err
	}
	if s.Peers == TLSOptional {
		logger.Warn("peer connections without TLS are accepted: anyone who can reach the peer port can impersonate a node; " +
			"set tls.peers to mutual")
	}
	if c.Listen.Public && s.Operators != TLSMutual && c.Access.Users == "" {
		logger.Warn("the admin port does not require client certificates: anyone who can reach it can remove members; "+
			"set tls.operators to mutual", "operators", s.Operators)
	}
	return s, nil
}

// exposure describes the risk of public ports without TLS.
func exposure(c *config.Config) string {
	if c.Access.Users != "" {
		return "anyone who can reach the peer port can impersonate a node and modify all data, and passwords are sent in plaintext; " +
			"see docs/security.md"
	}
	return "anyone who can reach this node's ports can read and modify all data, remove members and impersonate a node; " +
		"see docs/security.md"
}

// Close stops following the certificate files.
func (s *TLS) Close() {
	if s.Keeper != nil {
		s.Keeper.Close()
	}
}

// Configure makes the node speak TLS with its peers.
func (s *TLS) Configure(o *node.Options) {
	if s.Keeper != nil {
		o.PeerTLS, o.PeerTLSOptional = s.Keeper.Config, s.Peers == TLSOptional
	}
}

// toNode returns the configuration for a connection to a port of another node.
func (s *TLS) toNode(id uint64) *tls.Config {
	c := s.Keeper.Config().Clone()
	roots := c.RootCAs
	c.InsecureSkipVerify = true // the id is checked instead of the name of a host
	c.VerifyConnection = func(state tls.ConnectionState) error {
		return certs.CheckNode(state.PeerCertificates, roots, s.cluster, id)
	}
	return c
}

// OperatorsNeedTLS reports whether admin ports take TLS only.
func (s *TLS) OperatorsNeedTLS() bool { return s.Operators != TLSOff && s.Operators != TLSOptional }

// ToAdmin returns the beginning of the URLs of a node's admin port, and a transport for one request to it.
func (s *TLS) ToAdmin(id uint64, address string) (url string, _ http.RoundTripper) {
	scheme, config := "http", (*tls.Config)(nil)
	if s.OperatorsNeedTLS() {
		scheme, config = "https", s.toNode(id)
	}
	return dial.URL(scheme, address), &http.Transport{DisableKeepAlives: true, DialContext: s.dialer.DialContext,
		DialTLSContext: overview.DialTLS(s.dialer, config)}
}

// ForClients returns the configuration for the next connection of a client.
func (s *TLS) ForClients() *tls.Config {
	if s.Clients != TLSMutual {
		return s.Keeper.Config()
	}
	c := s.Keeper.Config().Clone()
	c.ClientAuth = tls.RequireAnyClientCert
	c.SessionTicketsDisabled = true // a certificate is checked each time
	roots := c.RootCAs
	c.VerifyConnection = func(state tls.ConnectionState) error {
		return certs.CheckClient(state.PeerCertificates, roots, s.cluster)
	}
	return c
}

// LackingHost returns the host of the node's client address if clients that dial it would refuse the certificate, else "".
func (s *TLS) LackingHost(address string) string {
	host := dial.CertificateHost(address)
	if s.Keeper == nil || s.Clients == TLSOff || host == "" || net.ParseIP(host).IsUnspecified() || !s.Keeper.Set().Lacks(host) {
		return ""
	}
	return host
}

// DialClient connects to the client port of another node.
func (s *TLS) DialClient(ctx context.Context, id uint64, address string) (net.Conn, error) {
	if s.Clients == TLSOff || s.Clients == TLSOptional {
		return s.dialer.DialContext(ctx, "tcp", address)
	}
	return dial.TLS(ctx, s.dialer, address, s.toNode(id))
}
