package clientport

import (
	"context"
	"net"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/security/access"
	"github.com/connectraft/connect/server/internal/request/metrics"
)

// AnonymousBytes is the maximum command size for unauthenticated clients, as in Redis.
const AnonymousBytes = 16 << 10

// LoginAttempts is the number of wrong passwords after which a connection is closed.
const LoginAttempts = 5

// shortTimeoutDefault is below the default timeouts of common Redis libraries. The shortest is 3 s, in go-redis.
const shortTimeoutDefault = 2500 * time.Millisecond

// ShortTimeout returns the timeout for logins and Redis commands. It is limits.request_timeout, unless that is left at its default,
// which is too long for Redis libraries.
func ShortTimeout(limits *config.Limits) time.Duration {
	if limits.RequestTimeout == config.Default().Limits.RequestTimeout {
		return shortTimeoutDefault
	}
	return limits.RequestTimeout
}

// LogIn checks a client's password or token. The error is in RESP form. Authentication must be enabled.
func (p *Port) LogIn(conn net.Conn, user, password string) (access.Grant, error) {
	ctx, cancel := context.WithTimeout(p.ctx, ShortTimeout(&p.backend.Config.Limits))
	defer cancel()
	return p.backend.Auth.Password(ctx, metrics.PortClient, conn.RemoteAddr(), user, password)
}
