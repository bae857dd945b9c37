package server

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
type guard struct {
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
	errNoAuth        = accessError("NOAUTH Authentication required.")
	errWrongPassword = accessError(wrongPassword)
	errBusyPassword  = accessError("OVERLOADED too many clients authenticate at the same time; try again later")
)

// accessError is an error in the form of RESP.
type accessError string

func (e accessError) Error() string { return string(e) }

// attemptsMax is after how many wrong passwords a connection is closed.
const attemptsMax = 5

// openGuard reads the file of users, if there is one, and follows its changes until the guard stops.
func (s *Server) openGuard() error {
	file := s.config.Access.Users
	if file == "" {
		return nil
	}
	users, err := access.Open(file, os.Getenv, s.logger)
	if err != nil {
		return err
	}
	token, err := access.OwnToken(os.Getenv)
	if err != nil {
		return fmt.Errorf("server: the token of this node: %w", err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	s.guard = &guard{users: users, logger: s.logger, metrics: s.metrics, token: token, cancel: cancel}
	s.guard.ended.Go(func() { users.Run(ctx) })
	return nil
}

func (g *guard) stop() {
	if g != nil {
		g.cancel()
		g.ended.Wait()
	}
}

// role returns what a client may do that has shown a grant.
func (g *guard) role(shown *access.Grant) access.Role {
	if g == nil {
		return access.Admin
	}
	return g.users.Role(shown)
}

// password recognizes a user, or returns errWrongPassword or errBusyPassword.
func (g *guard) password(ctx context.Context, port string, from net.Addr, name, text string) (access.Grant, error) {
	grant, err := g.users.Password(ctx, from.String(), name, text)
	switch {
	case errors.Is(err, access.ErrBusy):
		g.deny(port, from, "", metrics.DeniedBusy)
		return grant, errBusyPassword
	case err != nil:
		g.deny(port, from, "", metrics.DeniedWrong)
		return grant, errWrongPassword
	}
	return grant, nil
}

// permit returns why a client must not use a command.
func (g *guard) permit(port string, from net.Addr, shown *access.Grant, kind commands.Kind, command string) error {
	if kind == commands.Read || g.role(shown) >= access.Write {
		return nil
	}
	g.deny(port, from, shown.User(), metrics.DeniedRole)
	return fmt.Errorf("NOPERM User %s has no permissions to run the '%s' command", shown.User(), command)
}

// deny counts a refusal, and logs one in a second. A name is logged only if a user has it: people type passwords in
// its place.
func (g *guard) deny(port string, from net.Addr, user string, why metrics.Denial) {
	g.metrics.CountDenied(port, why)
	now, last := time.Now().UnixNano(), g.logged.Load()
	if now-last < int64(time.Second) || !g.logged.CompareAndSwap(last, now) {
		g.unlogged.Add(1)
		return
	}
	g.logger.Warn("access refused", "port", port, "from", from, "user", user, "reason", string(why),
		"not_logged", g.unlogged.Swap(0))
}
