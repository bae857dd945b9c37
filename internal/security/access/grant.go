package access

import (
	"context"
	"slices"
	"time"

	"github.com/connectraft/connect/internal/state/typed"
)

// Grant is the result of a client's login. The zero value is an unauthenticated client. Only one goroutine may use it.
type Grant struct {
	in     *table  // the table that user was last checked against
	user   *user   // nil = not authenticated
	secret string  // the stored form of the password or token that was used
	claims *Claims // set instead of in and secret for a user of the identity provider
}

// Role returns what the client may do now. The grant is revoked when its user has been removed, or the password or
// token that it used has changed or expired.
func (u *Users) Role(g *Grant) Role {
	if g.user == nil {
		return None
	}
	if g.claims != nil {
		if !g.claims.isValid() {
			*g = Grant{}
			return None
		}
	} else if now := u.current.Load(); now != g.in {
		g.in, g.user = now, now.find(g.user.Name)
		if g.user == nil || g.user.Password != g.secret && g.user.Token != g.secret {
			*g = Grant{}
			return None
		}
	}
	return g.user.Role
}

// AwaitLoss waits until a grant no longer has a role. It reports false if ctx ends first.
func (u *Users) AwaitLoss(ctx context.Context, g Grant, role Role) bool {
	for u.Role(&g) != None && g.HasBuiltIn(role) {
		var changed <-chan struct{}
		var expired <-chan time.Time
		if g.claims != nil {
			changed, expired = g.claims.Withdrawn, time.After(time.Until(g.claims.Expiry))
		} else {
			changed = g.in.replaced
		}
		select {
		case <-changed:
		case <-expired:
		case <-ctx.Done():
			return false
		}
	}
	return true
}

// User returns the name of the client's user, or "" if the client is not authenticated.
func (g *Grant) User() string {
	if g.user == nil {
		return ""
	}
	return g.user.Name
}

// Expiry returns when the client's token expires. ok is false for a user of the file.
func (g *Grant) Expiry() (_ time.Time, ok bool) {
	if g.claims == nil {
		return time.Time{}, false
	}
	return g.claims.Expiry, true
}

// Identity returns the client's user and roles, as of the last call of [Users.Role].
func (g *Grant) Identity() typed.Identity {
	if g.user == nil {
		return typed.Identity{}
	}
	return typed.Identity{User: g.user.Name, Roles: g.user.roles}
}

// CanWrite reports whether the client could send writes at the last call of [Users.Role].
func (g *Grant) CanWrite() bool { return g.user != nil && g.user.Role >= Tenant }

// IsTenant reports whether the client's highest built-in role was tenant at the last call of
// [Users.Role].
func (g *Grant) IsTenant() bool { return g.user != nil && g.user.Role == Tenant }

// Has reports whether the client had a role at the last call of [Users.Role]. The role admin includes all others, and write
// includes read.
func (g *Grant) Has(role string) bool {
	switch {
	case g.user == nil:
		return false
	case g.user.Role == Admin, g.user.Role == Write && role == Read.String():
		return true
	}
	return slices.Contains(g.user.roles, role)
}

// HasBuiltIn is like Has, but a custom role named backup does not count.
func (g *Grant) HasBuiltIn(role Role) bool {
	if role == Backup {
		return g.user != nil && (g.user.Role == Backup || g.user.Role == Admin)
	}
	return g.Has(role.String())
}
