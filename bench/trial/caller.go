package trial

import (
	"context"

	"github.com/connectraft/connect/internal/operate/load"
	"github.com/connectraft/connect/internal/operate/load/caller"
)

// Caller adapts a blocking function to [load.Conn]. It does not pipeline, so the workload's Depth must be 1.
type Caller struct {
	Do   func(ctx context.Context, r load.Request) error
	next load.Request
}

var _ load.Conn = (*Caller)(nil)

// Send stores the request for Receive.
func (c *Caller) Send(_ context.Context, r load.Request) error {
	c.next = r
	return nil
}

// Receive executes the stored request.
func (c *Caller) Receive(ctx context.Context) error { return c.Do(ctx, c.next) }

// Close is a no-op.
func (c *Caller) Close() error { return nil }

// SetAndGet returns the SET and GET templates for example/kv and Redis.
func SetAndGet() *caller.Commands {
	write, _ := caller.ParseCommand("set {key} {value}") // both templates are valid
	read, _ := caller.ParseCommand("get {key}")
	return &caller.Commands{Write: write, Read: read}
}
