package auth

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/security/access"
	"github.com/connectraft/connect/internal/security/oidc"
	"github.com/connectraft/connect/server/internal/request/metrics"
)

const (
	errNoKeys  = accessError("OVERLOADED cannot fetch the identity provider's keys; not applied, try again later")
	errExpired = accessError(wire.TokenExpired)
	errNoRole  = accessError("NOPERM access.oidc.roles maps the token to none of the roles read, write, admin and tenant")
)

// isProviderToken reports whether a password or bearer token may be a token of the identity provider.
func (g *Authorizer) isProviderToken(secret string) bool {
	return g.provider != nil && oidc.IsToken(secret)
}

// isIssuedByProvider reports whether a secret is a token that names the provider as its issuer.
func (g *Authorizer) isIssuedByProvider(secret string) bool {
	return g.isProviderToken(secret) && g.provider.IsIssuerOf(secret)
}

// verifyToken checks a token of the identity provider. The error is in RESP form.
func (g *Authorizer) verifyToken(ctx context.Context, port string, from net.Addr, token string) (access.Grant, error) {
	ctx, cancel := context.WithTimeout(ctx, passwordTimeout)
	defer cancel()
	grant, err := g.provider.Verify(ctx, token)
	reason := metrics.DeniedWrong
	switch {
	case err == nil:
		return grant, nil
	case errors.Is(err, oidc.ErrUnavailable):
		reason, err = metrics.DeniedBusy, errNoKeys
	case errors.Is(err, oidc.ErrExpired):
		err = errExpired
	case errors.Is(err, access.ErrNoRole):
		reason, err = metrics.DeniedRole, errNoRole
	default:
		err = fmt.Errorf("%w Invalid token: %v", ErrWrongPassword, err)
	}
	g.Deny(port, from, "", reason)
	return grant, err
}

// expiryGrace is how long a connection stays open after its token has expired. In this time, earlier requests finish, and watches
// and new requests get ErrNoAuth, so that the client knows their outcomes.
const expiryGrace = 2 * time.Second

// ExpiryTimer closes a connection whose token has expired. The zero value is stopped.
type ExpiryTimer struct{ timer *time.Timer }

// Reset must be called after each successful login.
func (e *ExpiryTimer) Reset(conn net.Conn, grant *access.Grant) {
	e.Stop()
	if expiry, ok := grant.Expiry(); ok {
		e.timer = time.AfterFunc(time.Until(expiry.Add(expiryGrace)), func() { _ = conn.Close() })
	}
}

// Stop must be called when the connection ends.
func (e *ExpiryTimer) Stop() {
	if e.timer != nil {
		e.timer.Stop()
	}
}
