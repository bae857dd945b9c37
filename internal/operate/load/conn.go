package load

import "context"

// Request is a read or a write of one key.
type Request struct {
	IsRead bool
	Key    int    // from 0 to Plan.Keys - 1
	Value  []byte // of a write; it may be kept, but not changed
}

// Conn carries the requests of one client, several at a time. One goroutine uses it.
type Conn interface {
	// Send sends a request, at the latest when Receive is called.
	Send(ctx context.Context, r Request) error
	// Receive waits for the answer to the oldest request that has none. A [*Failure] concerns that request alone. Any
	// other error, also of Send, ends the connection, and with it the requests that are under way.
	Receive(ctx context.Context) error
	Close() error
}

// Dial makes the connection of a client. Clients are numbered from 0.
type Dial func(ctx context.Context, client int) (Conn, error)

// Failure is what went wrong with a single request. Failures of a kind are counted together.
type Failure struct {
	Kind string
	Err  error
}

func (f *Failure) Error() string { return f.Kind + ": " + f.Err.Error() }
func (f *Failure) Unwrap() error { return f.Err }
