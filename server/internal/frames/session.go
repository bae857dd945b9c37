package frames

import (
	"context"

	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/node"
)

// changeSessions opens and closes sessions, many at a time, because each change waits for the log.
func (c *connection) changeSessions(calls <-chan *pendingCall) {
	timeout, slots := c.backend.Config.Limits.RequestTimeout, make(chan struct{}, sessionChangesMax)
	for call := range calls {
		slots <- struct{}{}
		c.waiters.Go(func() {
			defer func() { <-slots }()
			ctx, cancel := context.WithDeadline(context.Background(), call.started.Add(timeout))
			defer cancel()
			result, err := call.changeSession(ctx)
			c.replies <- outgoing{Frame: c.reply(*call, result, err)}
			c.inFlight.Add(-1)
		})
	}
}

// changeSession opens or closes a session.
func (c *pendingCall) changeSession(ctx context.Context) (node.Result, error) {
	if c.session.Kind == wire.CloseSession {
		return node.Result{}, c.group.CloseSession(ctx, c.session.Session)
	}
	session, err := c.group.OpenSession(ctx)
	if err != nil {
		return node.Result{}, err
	}
	return node.Result{Answer: wire.AppendSession(nil, session.ID())}, nil
}
