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

// loginState says who the client is.
type loginState struct {
	grant    access.Grant
	attempts int   // with a wrong password
	failed   error // why the last login was refused; nil = it succeeded, or there was none
}

// errUserHasWatches rejects a change of user. The watches would continue to read as the previous user, even after that user
// is removed.
var errUserHasWatches = errors.New("ERR cancel the watches that depend on the current user before logging in as another user")

// logIn answers a login. It reports false after too many wrong passwords.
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
			c.watches.Load().setGrant(grant)
		}
	}
	reply := wire.Frame{ID: f.ID, Kind: wire.Reply}
	if l.failed != nil {
		reply.Status, reply.Payload = loginStatus(l.failed), []byte(l.failed.Error())
	}
	if errors.Is(l.failed, auth.ErrWrongPassword) {
		l.attempts++
	}
	c.replies <- outgoing{Frame: reply}
	return l.attempts < clientport.LoginAttempts
}

func loginStatus(err error) wire.Status {
	if errors.Is(err, auth.ErrBusy) {
		return wire.Overloaded
	}
	return wire.Refused
}

// checkLogin refuses a request if the client has to log in first. Requests that follow a refused login get the error of
// that login: clients send them without waiting for its reply.
func (c *connection) checkLogin(f *wire.Frame) (wire.Status, string) {
	switch failed := c.login.failed; {
	case c.backend.Guard.Role(&c.login.grant) != access.None, f.Group == wire.ProbeGroup:
		return wire.OK, ""
	case failed != nil:
		return loginStatus(failed), failed.Error()
	}
	c.backend.Guard.Deny(metrics.PortClient, c.conn.RemoteAddr(), "", metrics.DeniedAnonymous)
	return wire.Refused, auth.ErrNoAuth.Error()
}

// permit returns an error in RESP form if the client's role does not allow a command.
func (c *connection) permit(kind commands.Kind, command string) error {
	return c.backend.Guard.Permit(metrics.PortClient, c.conn.RemoteAddr(), &c.login.grant, kind, command)
}

// sizeLimit returns how large the next frame may be: less than most until the client has logged in.
func (c *connection) sizeLimit(most int) int {
	if c.backend.Guard.Role(&c.login.grant) == access.None {
		return min(most, clientport.AnonymousBytes)
	}
	return most
}

// leaderIfLoggedIn returns the leader hint for a request that is answered without a login.
func (c *connection) leaderIfLoggedIn() string {
	if c.backend.Guard.Role(&c.login.grant) == access.None {
		return ""
	}
	return c.backend.LeaderHint(c.backend.DefaultGroup)
}
