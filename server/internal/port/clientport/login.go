package clientport

import (
	"context"
	"fmt"
	"net"

	"github.com/connectraft/connect/internal/security/access"
	"github.com/connectraft/connect/server/internal/request/metrics"
)

// AnonymousBytes is the maximum command size for unauthenticated clients, as in Redis.
const AnonymousBytes = 16 << 10

// LoginAttempts is the number of wrong passwords after which a connection is closed.
const LoginAttempts = 5

// LogIn checks a client's password or token. The error is in RESP form. Authentication must be enabled.
func (p *Port) LogIn(conn net.Conn, user, password string) (access.Grant, error) {
	ctx, cancel := context.WithTimeout(p.ctx, p.backend.ShortTimeout)
	defer cancel()

	g := p.backend.Auth
	grant, err := g.Password(ctx, metrics.PortClient, conn.RemoteAddr(), user, password)
	if err == nil && g.Users().Role(&grant) == access.Backup {
		g.Deny(metrics.PortClient, conn.RemoteAddr(), grant.User(), metrics.DeniedRole)
		return access.Grant{}, fmt.Errorf("NOPERM User %s has the role backup, which can use only "+
			"the admin port", grant.User())
	}
	return grant, err
}
