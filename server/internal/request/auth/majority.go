package auth

import (
	"context"
	"net"
	"time"

	"github.com/connectraft/connect/internal/security/access"
	"github.com/connectraft/connect/server/internal/request/metrics"
)

// holdTimeout is how long a login waits for the end of a hold.
const holdTimeout = time.Second

// Is makes errOutvoted match ErrWrongPassword, so that it counts as a failed attempt.
func (e accessError) Is(target error) bool { return e == errOutvoted && target == ErrWrongPassword }

// Users returns the users of the file. Authentication must be enabled.
func (g *Authorizer) Users() *access.Users { return g.users }

// IsOutvoted calls [access.Users.IsOutvoted] if authentication is enabled.
func (g *Authorizer) IsOutvoted() bool { return g != nil && g.users.IsOutvoted() }

// SetHasDifferentPeer records whether another running member has a different users file.
func (g *Authorizer) SetHasDifferentPeer(has bool) { g.hasDifferentPeer.Store(has) }

// UsersProblems reports whether the users file is invalid, and whether it differs from a peer's.
func (g *Authorizer) UsersProblems() (isInvalid, differs bool) {
	return g.HasStaleUsers(), g != nil && (g.users.IsOutvoted() || g.hasDifferentPeer.Load())
}

// Hold delays the logins of clients until Release, because the users file of a starting node may be
// outdated. It rejects neither operators nor the tokens of the identity provider.
func (g *Authorizer) Hold() { g.held.Store(new(make(chan struct{}))) }

// Release ends the hold, if any.
func (g *Authorizer) Release() {
	if held := g.held.Swap(nil); held != nil {
		close(*held)
	}
}

// IsHeld reports whether logins are delayed.
func (g *Authorizer) IsHeld() bool { return g != nil && g.held.Load() != nil }

// checkHold waits briefly if a hold applies to a login, and fails if the hold does not end.
func (g *Authorizer) checkHold(ctx context.Context, port, secret string) error {
	if !g.IsHeld() || port == metrics.PortAdmin || g.isIssuedByProvider(secret) {
		return nil
	}

	g.awaitRelease(ctx)
	if g.IsHeld() {
		return errHeld
	}
	return nil
}

// awaitRelease waits for the end of the hold, if any, for at most holdTimeout.
func (g *Authorizer) awaitRelease(ctx context.Context) {
	if held := g.held.Load(); held != nil {
		select {
		case <-*held:
		case <-time.After(holdTimeout):
		case <-ctx.Done():
		}
	}
}

// denyWrong returns the error for a secret that this node does not accept. While the node is
// outvoted, the majority may accept that secret, so the error must not be final.
func (g *Authorizer) denyWrong(port string, from net.Addr) error {
	g.Deny(port, from, "", metrics.DeniedWrong)
	if g.users.IsOutvoted() {
		return errOutvoted
	}
	return ErrWrongPassword
}
