package redis

import (
	"errors"

	"github.com/connectraft/connect/internal/protocol/resp"
	"github.com/connectraft/connect/internal/security/access"
	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/server/internal/port/clientport"
	"github.com/connectraft/connect/server/internal/request/auth"
	"github.com/connectraft/connect/server/internal/request/backend"
	"github.com/connectraft/connect/server/internal/request/metrics"
)

const (
	// defaultUser applies when AUTH has no user name.
	defaultUser = "default"

	helloNoAuth = "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH " +
		"<user> <pass> option can be used to authenticate the client and select the RESP protocol version at the same time"
)

// errUserHasWatches rejects a change of user. The watches would continue to read as the previous user, even after that user
// is removed.
var errUserHasWatches = errors.New("ERR unsubscribe from the reads that depend on the current user before logging in as another user")

// handleAuth leaves the connection's user unchanged if the password is wrong.
func handleAuth(c *connection, dst []byte, argv [][]byte) []byte {
	user, password := defaultUser, argv[len(argv)-1]
	switch {
	case len(argv) > 3:
		return resp.AppendError(dst, "ERR syntax error")
	case len(argv) == 3:
		user = string(argv[1])
	case c.backend.Auth == nil:
		return resp.AppendError(dst, "ERR AUTH <password> called without any password configured for the default user. "+
			"Are you sure your configuration is correct?")
	}
	if err := c.logIn(&c.client, user, string(password)); err != nil {
		return resp.AppendError(dst, err.Error())
	}
	return resp.AppendOK(dst)
}

// logIn checks a password and stores the grant in client. Like Redis, a server without users accepts "default" with any password.
func (c *connection) logIn(client *clientState, user, password string) error {
	g := c.backend.Auth
	if g == nil && !is([]byte(user), defaultUser) {
		return auth.ErrWrongPassword
	}
	if g == nil {
		return nil
	}
	grant, err := c.port.LogIn(c.conn, user, password)
	if errors.Is(err, auth.ErrWrongPassword) {
		c.attempts++
		c.closing = c.closing || c.attempts >= clientport.LoginAttempts
	}
	if err == nil && grant.User() != client.grant.User() && c.subscriptions.dependOnUser() {
		return errUserHasWatches
	}
	if err == nil {
		client.grant = grant
		c.expiry.Reset(c.listing.conn, &grant)
		c.allowLongPipelines()
	}
	return err
}

func (c *link) isAnonymous() bool {
	return c.backend.Auth.Role(&c.client.grant) == access.None
}

// handleAnonymous handles a command from an unauthenticated client. Service commands never run, even if they override AUTH or
// HELLO. Any open transaction is discarded, because its user has lost access.
func (c *connection) handleAnonymous(argv [][]byte) {
	c.transaction.end()
	if b := c.builtins.find(argv[0]); b != nil {
		switch b.Name {
		case "auth", "hello", "quit", "reset":
			c.handleBuiltin(argv)
			return
		}
	}
	c.backend.Auth.Deny(metrics.PortClient, c.conn.RemoteAddr(), "", metrics.DeniedAnonymous)
	c.pipeline.refuse(auth.ErrNoAuth.Error())
}

// permit returns a RESP error if the client may not run a service command.
func (c *link) permit(spec *commands.Spec) error {
	if c.leftInStall && spec.Kind != commands.Read {
		return errClosedDuringStall
	}
	return c.backend.Auth.Permit(metrics.PortClient, c.conn.RemoteAddr(), &c.client.grant, spec)
}

// limitSize keeps commands small until the client has authenticated.
func (c *connection) limitSize() {
	if c.backend.Auth == nil {
		return
	}
	limit := backend.CommandBytes(c.backend.Config)
	if c.isAnonymous() {
		limit = min(limit, clientport.AnonymousBytes)
	}
	c.parser.Limit(limit)
}

var errClosedDuringStall = errors.New("CLOSED the client closed its side of the connection while the node was stalled; not applied")
