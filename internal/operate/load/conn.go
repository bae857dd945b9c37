package load

import "context"

// Request is a read or a write of one key.
type Request struct {
	IsRead bool
	Key    int    // from 0 to Plan.Keys - 1
	Value  []byte // value to write; may be retained, but not modified
}

// Conn pipelines the requests of one client. It need not be safe for concurrent use.
type Conn interface {
	// Send sends a request. It may buffer the request until Receive is called.
	Send(ctx context.Context, r Request) error
	// Receive waits for the response to the oldest pending request. A [*Failure] affects only that request. Any other error from
	// Receive or Send closes the connection and fails all requests in flight.
	Receive(ctx context.Context) error
	Close() error
}

// Dial opens a client's connection. Clients are numbered from 0.
type Dial func(ctx context.Context, client int) (Conn, error)

// Failure is an error that affects a single request. Failures are counted by Kind.
type Failure struct {
	Kind string
	Err  error
}

func (f *Failure) Error() string { return f.Kind + ": " + f.Err.Error() }
func (f *Failure) Unwrap() error { return f.Err }
