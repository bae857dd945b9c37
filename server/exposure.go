package server

import (
	"net"
	"os"

	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/server/internal/request/auth"
)

// checkExposure rejects a configuration that serves an unauthenticated port beyond loopback, unless
// the operator allows that. It must run before any port is served.
func (s *Server) checkExposure() error {
	b, o := s.backend, &s.options
	self := b.Config.Self()
	for address, supplied := range map[*string]net.Listener{
		&self.ListenPeer: o.PeerListener, &self.ListenClient: o.ClientListener,
		&self.ListenAdmin: o.AdminListener, &self.HTTP: o.HTTPListener,
	} {
		if supplied == nil {
			continue
		}
		*address = "localhost:0" // the program controls access to a network other than TCP
		if tcp, ok := supplied.Addr().(*net.TCPAddr); ok {
			*address = tcp.String()
		}
	}

	isInsecure := private.Of(b.Config).IsInsecure(os.Getenv)
	b.Hosts = auth.NewHosts(b.Config, isInsecure)
	err := private.Of(b.Config).CheckExposure(self)
	if err != nil && isInsecure {
		b.Logger.Warn("listen.insecure is set: anyone who can reach this node can read and " +
			"modify its data; see docs/security.md")
		return nil
	}
	return err
}
