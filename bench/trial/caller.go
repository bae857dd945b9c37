package trial

import (
	"context"

	"github.com/connectraft/connect/internal/operate/load"
)

// Caller is the connection of a client that calls a function and waits for its answer. The rows that it serves have a
// depth of 1.
type Caller struct {
	Do   func(ctx context.Context, r load.Request) error
	next load.Request
}

var _ load.Conn = (*Caller)(nil)

// Send remembers the request.
func (c *Caller) Send(_ context.Context, r load.Request) error {
	c.next = r
	return nil
}

// Receive carries it out.
func (c *Caller) Receive(ctx context.Context) error { return c.Do(ctx, c.next) }

// Close does nothing: the function belongs to the system.
func (c *Caller) Close() error { return nil }
