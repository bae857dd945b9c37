package clientport

import (
	"context"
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
	return p.backend.Auth.Password(ctx, metrics.PortClient, conn.RemoteAddr(), user, password)
}
