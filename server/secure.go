package server

import (
	"crypto/tls"
	"log/slog"
	"net/http"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/security/certs"
	"github.com/connectraft/connect/internal/system/dial"
	"github.com/connectraft/connect/node"
)

// security is what a server does with TLS. That of a server without TLS has no keeper.
type security struct {
	config.TLS // as they are for this node
	cluster    string
	keeper     *certs.Keeper
	dialer     Dialer // to other members
}

// What [tls] asks of those who connect; the fourth word is tls.
const (
	tlsOff      = "off"
	tlsOptional = "optional"
	tlsMutual   = "mutual"
)

// openSecurity reads the certificates, if there are any, and says in the log what is open to everyone.
func openSecurity(c *config.Config, dialer Dialer, logger *slog.Logger) (*security, error) {
	s := &security{TLS: c.TLS.Of(c.Node.ID), cluster: c.Cluster.ID, dialer: dial.Or(dialer)}
	if !s.Enabled() {
		s.Peers, s.Clients, s.Operators = tlsOff, tlsOff, tlsOff
		if c.Listen.Public {
			logger.Warn("there is no TLS, and public = true in [listen]: " + openTo(c))
		}
		return s, nil
	}
	var err error
	files := certs.Files{Cert: s.Cert, Key: s.Key, CA: s.CA}
	s.keeper, err = certs.Open(files, certs.NodeName(s.cluster, c.Node.ID), logger)
	if err != nil {
		return nil, err
	}
	if s.Peers == tlsOptional {
		logger.Warn("nodes are taken without TLS too: whoever reaches the peer port can pretend to be one, until peers is " +
			"mutual in [tls]")
	}
	if c.Listen.Public && s.Operators != tlsMutual && c.Access.Users == "" {
		logger.Warn("operators need no certificate: whoever reaches the admin port can remove members, until operators is "+
			"mutual in [tls]", "operators", s.Operators)
	}
	return s, nil
}

// openTo says what anyone can do who reaches the ports of a node without TLS.
func openTo(c *config.Config) string {
	if c.Access.Users != "" {
		return "whoever reaches the peer port can pretend to be a node and so change everything, and passwords can be read " +
			"on their way; see docs/security.md"
	}
	return "whoever reaches the ports of this node can read and change everything, remove members and pretend " +
		"to be one; see docs/security.md"
}

func (s *security) close() {
	if s.keeper != nil {
		s.keeper.Close()
	}
}

// addTo has the node speak TLS with the others.
func (s *security) addTo(o *node.Options) {
	if s.keeper != nil {
		o.PeerTLS, o.PeerTLSOptional = s.keeper.Config, s.Peers == tlsOptional
	}
}

// toNode is for connections to the listeners of another node.
func (s *security) toNode(id uint64) *tls.Config {
	c := s.keeper.Config().Clone()
	roots := c.RootCAs
	c.InsecureSkipVerify = true // the id is checked instead of the name of a host
	c.VerifyConnection = func(state tls.ConnectionState) error {
		return certs.CheckNode(state.PeerCertificates, roots, s.cluster, id)
	}
	return c
}

// wayToAdmin returns how the URLs of the admin port of a node begin, and the configuration for them.
func (s *security) wayToAdmin(id uint64) (string, *tls.Config) {
	if s.Operators == tlsOff || s.Operators == tlsOptional {
		return "http://", nil
	}
	return "https://", s.toNode(id)
}

// toAdmin returns the transport for one request to the admin port of a node. config is from wayToAdmin.
func (s *security) toAdmin(config *tls.Config) *http.Transport {
	return &http.Transport{DisableKeepAlives: true, DialContext: s.dialer.DialContext,
		DialTLSContext: overview.DialTLS(s.dialer, config)}
}
