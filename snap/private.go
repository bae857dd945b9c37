package snap

import "github.com/connectraft/connect/internal/system/private"

// These types hold the methods that only Connect's own packages call, through [private.Of].
type (
	access[V any] = private.Access[V]
	privateStore  Store
)

func (*privateStore) Wrap(s *Store) *privateStore { return (*privateStore)(s) }
