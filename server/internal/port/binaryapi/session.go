package binaryapi

import (
	"context"
	"time"

	"github.com/connectraft/connect/internal/engine/idempotency"
	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/server/internal/request/backend"
)

// sessionChange is a request to open or close a session. user is the user who was logged in when the request arrived.
type sessionChange struct {
	wire.Frame
	user string
}

// startSessionChange queues a request to open or close a session. f is a copy, so that the frames of commands do not escape to the heap.
func (c *connection) startSessionChange(group *node.Group, f wire.Frame) (wire.Status, string) {
	if err := c.permit(&commands.Spec{Name: "session", Kind: commands.Write}); err != nil {
		return wire.Refused, err.Error()
	}
	c.enqueue(f.Group, queueSessions, pendingCall{id: f.ID, Request: backend.Request{Group: group, Started: time.Now()},
		session: &sessionChange{f, c.login.grant.User()}})
	return wire.OK, ""
}

// changeSessions opens and closes sessions concurrently, because each change waits for a commit.
func (c *connection) changeSessions(calls <-chan *pendingCall) {
	timeout, slots := c.backend.Config.Limits.RequestTimeout, make(chan struct{}, sessionChangesMax)
	for call := range calls {
		slots <- struct{}{}
		c.waiters.Go(func() {
			defer func() { <-slots }()
			ctx, cancel := context.WithDeadline(context.Background(), call.Started.Add(timeout))
			defer cancel()
			result, err := call.changeSession(ctx)
			c.replies <- outgoing{Frame: c.reply(*call, result, err)}
			c.inFlight.Add(-1)
		})
	}
}

func (c *pendingCall) changeSession(ctx context.Context) (node.Result, error) {
	ctx = idempotency.WithUser(ctx, c.session.user)
	if c.session.Kind == wire.CloseSession {
		return node.Result{}, c.Group.CloseSession(ctx, c.session.Session)
	}
	session, err := c.Group.OpenSession(ctx)
	if err != nil {
		return node.Result{}, err
	}
	return node.Result{Answer: wire.AppendSession(nil, session.ID())}, nil
}
