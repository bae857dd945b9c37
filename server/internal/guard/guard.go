// Package guard decides who may connect to the ports of a server and what they may do there. [TLS] has the certificates
// and what each port demands of them; [Guard] has the users and their roles. docs/security.md is the manual.
package guard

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
	"github.com/connectraft/connect/server/internal/metrics"
)

// guard has clients and operators do what their roles allow. It is nil if the configuration has no [access]: then
// everybody may do everything. Nodes trust each other, so a command that another node forwards was judged there.
//
// Each port has a way of its own to show a name and a password, or a token, and turns it into a Grant here. The
// name in a client certificate could become one in the same way.
type Guard struct {
	users   *access.Users
	logger  *slog.Logger
	metrics *metrics.Metrics
	token   string // of this node, for the admin ports of others; "" = it has none

	cancel context.CancelFunc
	ended  sync.WaitGroup

	logged   atomic.Int64 // when the last refusal was, in unix nanoseconds
	unlogged atomic.Int64 // refusals since then
}

// What clients are told, in any protocol. The words are those of Redis where it has some.
const (
	ErrNoAuth        = accessError("NOAUTH Authentication required.")
	ErrWrongPassword = accessError("WRONGPASS invalid username-password pair or user is disabled.")
	ErrBusy          = accessError("OVERLOADED too many clients authenticate at the same time; try again later")
)

// accessError is an error in the form of RESP.
type accessError string

func (e accessError) Error() string { return string(e) }

// openGuard reads the file of users, if there is one, and follows its changes until the guard stops.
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
		return nil, fmt.Errorf("server: the token of this node: %w", err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	g := &Guard{users: users, logger: logger, metrics: m, token: token, cancel: cancel}
	g.ended.Go(func() { users.Run(ctx) })
	return g, nil
}

func (g *Guard) Close() {
	if g != nil {
		g.cancel()
		g.ended.Wait()
	}
}

// Role returns what a client may do that has shown a grant.
func (g *Guard) Role(shown *access.Grant) access.Role {
	if g == nil {
		return access.Admin
	}
	return g.users.Role(shown)
}

// Password recognizes a user, or returns ErrWrongPassword or ErrBusy.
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

// Permit returns why a client must not use a command.
func (g *Guard) Permit(port string, from net.Addr, shown *access.Grant, kind commands.Kind, command string) error {
	if kind == commands.Read || g.Role(shown) >= access.Write {
		return nil
	}
	g.Deny(port, from, shown.User(), metrics.DeniedRole)
	return fmt.Errorf("NOPERM User %s has no permissions to run the '%s' command", shown.User(), command)
}

// Deny counts a refusal, and logs one in a second. A name is logged only if a user has it: people type passwords in
// its place.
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
