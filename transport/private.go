package transport

import "github.com/connectraft/connect/internal/system/private"

// These types hold the methods that only Connect's own packages call, through [private.Of].
type (
	access[V any]    = private.Access[V]
	privateTransport Transport
)

func (*privateTransport) Wrap(t *Transport) *privateTransport { return (*privateTransport)(t) }
