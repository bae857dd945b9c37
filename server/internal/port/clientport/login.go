package clientport

import (
	"context"
	"net"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/security/access"
	"github.com/connectraft/connect/server/internal/request/metrics"
)

// AnonymousBytes is how large a command may be before its client has authenticated. Redis has the same limit.
const AnonymousBytes = 16 << 10

// LoginAttempts is after how many wrong passwords a connection is closed.
const LoginAttempts = 5

// shortTimeoutDefault is less than the time after which the usual Redis libraries give up. The shortest is that of
// go-redis, 3 s.
const shortTimeoutDefault = 2500 * time.Millisecond

// ShortTimeout is the time for a login, and for any command of a Redis client. It is limits.request_timeout unless that
// has its default, which is too long for Redis libraries.
func ShortTimeout(limits *config.Limits) time.Duration {
	if limits.RequestTimeout == config.Default().Limits.RequestTimeout {
		return shortTimeoutDefault
	}
	return limits.RequestTimeout
}

// LogIn checks the password of a client, on a server that has users. It returns guard.ErrWrongPassword or guard.ErrBusy
// if it fails.
func (p *Port) LogIn(conn net.Conn, user, password string) (access.Grant, error) {
	ctx, cancel := context.WithTimeout(p.ended, ShortTimeout(&p.backend.Config.Limits))
	defer cancel()
	return p.backend.Guard.Password(ctx, metrics.PortClient, conn.RemoteAddr(), user, password)
}
