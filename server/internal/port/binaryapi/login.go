package binaryapi

import (
	"errors"

	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/security/access"
	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/server/internal/port/clientport"
	"github.com/connectraft/connect/server/internal/request/auth"
	"github.com/connectraft/connect/server/internal/request/metrics"
)

type loginState struct {
	grant    access.Grant
	expiry   auth.ExpiryTimer
	attempts int   // number of wrong passwords
	failed   error // error of the last login, if any
}

// errUserHasWatches rejects a change of user. The watches would continue to read as the previous user, even after that user
// is removed.
var errUserHasWatches = errors.New("ERR cancel the watches that depend on the current user before logging in as another user")

// logIn handles a login request. It returns false after too many wrong passwords.
func (c *connection) logIn(f wire.Frame) bool {
	l := &c.login
	user, password, ok := wire.ParseLogin(f.Payload)
	if !ok {
		l.failed = auth.ErrWrongPassword
	} else {
		var grant access.Grant
		grant, l.failed = c.port.LogIn(c.conn, user, password)
		if l.failed == nil && grant.User() != l.grant.User() && c.watches.Load().dependOnUser() {
			l.failed = errUserHasWatches
		}
		if l.failed == nil {
			l.grant = grant
			l.expiry.Reset(c.conn, &grant)
			c.watches.Load().setGrant(grant)
		}
	}
	reply := wire.Frame{ID: f.ID, Kind: wire.Reply}
	if l.failed != nil {
		reply.Status, reply.Payload = loginStatus(l.failed), []byte(l.failed.Error())
	} else if l.grant.User() != user { // the client needs a token's user to route commands whose key is the user
		reply.Payload = []byte(l.grant.User())
	}
	if errors.Is(l.failed, auth.ErrWrongPassword) {
		l.attempts++
	}
	c.replies <- outgoing{Frame: reply}
	return l.attempts < clientport.LoginAttempts
}

func loginStatus(err error) wire.Status {
	if auth.IsRetryable(err) {
		return wire.Overloaded
	}
	return wire.Refused
}

// checkLogin rejects a request from an unauthenticated client. After a failed login it returns that login's error, because clients
// pipeline requests behind the login.
func (c *connection) checkLogin(f *wire.Frame) (wire.Status, string) {
	switch failed := c.login.failed; {
	case c.isLoggedIn(), f.Group == wire.ProbeGroup:
		return wire.OK, ""
	case failed != nil:
		return loginStatus(failed), failed.Error()
	}
	c.backend.Auth.Deny(metrics.PortClient, c.conn.RemoteAddr(), "", metrics.DeniedAnonymous)
	return wire.Refused, auth.ErrNoAuth.Error()
}

// isLoggedIn reports whether the client has a role. Without authentication, every client has one.
func (c *connection) isLoggedIn() bool { return c.backend.Auth.Role(&c.login.grant) != access.None }

// permit returns an error in RESP form if the client's role does not allow a command.
func (c *connection) permit(spec *commands.Spec) error {
	return c.backend.Auth.Permit(metrics.PortClient, c.conn.RemoteAddr(), &c.login.grant, spec)
}

// sizeLimit returns the maximum size of the next frame, which is lower for unauthenticated clients.
func (c *connection) sizeLimit(limit int) int {
	if !c.isLoggedIn() {
		return min(limit, clientport.AnonymousBytes)
	}
	return limit
}

// leaderIfLoggedIn returns the leader hint, or "" for an unauthenticated client.
func (c *connection) leaderIfLoggedIn() string {
	if !c.isLoggedIn() {
		return ""
	}
	return c.backend.LeaderHint(c.backend.DefaultGroup)
}
