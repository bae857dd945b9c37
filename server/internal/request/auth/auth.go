// Package auth decides who may connect to the ports of a server and what they may do there. [TLS] has the certificates
// and what each port demands of them; [Guard] has the users and their roles. docs/security.md is the manual.
package auth

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/security/access"
	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/server/internal/request/metrics"
)

// Guard lets clients and operators do what their roles allow. A nil Guard, of a configuration without [access], allows
// everything. Nodes trust each other: a forwarded command was checked by the node that received it.
//
// Each port has its own way to present a name and a password, or a token, and turns it into a Grant here.
type Guard struct {
	users   *access.Users
	logger  *slog.Logger
	metrics *metrics.Metrics
	token   string // of this node, for the admin ports of others; "" = it has none

	cancel context.CancelFunc
	ended  sync.WaitGroup

	logged   atomic.Int64 // when the last refusal was logged, in unix nanoseconds
	unlogged atomic.Int64 // refusals since then
}

// The errors for clients of any protocol. The texts are those of Redis where Redis has one.
const (
	ErrNoAuth        = accessError("NOAUTH Authentication required.")
	ErrWrongPassword = accessError("WRONGPASS invalid username-password pair or user is disabled.")
	ErrBusy          = accessError("OVERLOADED too many concurrent authentication attempts; try again later")
)

// accessError is an error in RESP form.
type accessError string

func (e accessError) Error() string { return string(e) }

// ErrOwnToken is matched by the error of Open when the file with this node's token cannot be used.
var ErrOwnToken = errors.New("server: cannot load this node's token")

// Open reads the file of users and follows its changes until Close. It returns nil if file is "".
func Open(file string, logger *slog.Logger, m *metrics.Metrics) (*Guard, error) {
	if file == "" {
		return nil, nil
	}
	users, err := access.Open(file, os.Getenv, logger)
	if err != nil {
		return nil, err
	}
	token, err := access.OwnToken(os.Getenv)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrOwnToken, err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	g := &Guard{users: users, logger: logger, metrics: m, token: token, cancel: cancel}
	g.ended.Go(func() { users.Run(ctx) })
	return g, nil
}

// Close stops following the file of users.
func (g *Guard) Close() {
	if g != nil {
		g.cancel()
		g.ended.Wait()
	}
}

// HasStaleUsers reports whether the file of users cannot be used, so that the users are those of an earlier one.
func (g *Guard) HasStaleUsers() bool { return g != nil && g.users.IsStale() }

// Role returns the current role of a client with that grant.
func (g *Guard) Role(shown *access.Grant) access.Role {
	if g == nil {
		return access.Admin
	}
	return g.users.Role(shown)
}

// Password checks a password. It fails with ErrWrongPassword or ErrBusy.
func (g *Guard) Password(ctx context.Context, port string, from net.Addr, name, text string) (access.Grant, error) {
	grant, err := g.users.Password(ctx, from.String(), name, text)
	switch {
	case errors.Is(err, access.ErrBusy):
		g.Deny(port, from, "", metrics.DeniedBusy)
		return grant, ErrBusy
	case err != nil:
		g.Deny(port, from, "", metrics.DeniedWrong)
		return grant, ErrWrongPassword
	}
	return grant, nil
}

// Permit returns an error in RESP form if an authenticated client's role does not allow a command.
func (g *Guard) Permit(port string, from net.Addr, shown *access.Grant, kind commands.Kind, command string) error {
	if kind == commands.Read || g.Role(shown) >= access.Write {
		return nil
	}
	g.Deny(port, from, shown.User(), metrics.DeniedRole)
	return fmt.Errorf("NOPERM User %s has no permissions to run the '%s' command", shown.User(), command)
}

// Deny counts a refusal, and logs at most one a second. Pass user only if that user exists: people type passwords in
// place of names.
func (g *Guard) Deny(port string, from net.Addr, user string, why metrics.Denial) {
	g.metrics.CountDenied(port, why)
	now, last := time.Now().UnixNano(), g.logged.Load()
	if now-last < int64(time.Second) || !g.logged.CompareAndSwap(last, now) {
		g.unlogged.Add(1)
		return
	}
	g.logger.Warn("access refused", "port", port, "from", from, "user", user, "reason", string(why),
		"not_logged", g.unlogged.Swap(0))
}
