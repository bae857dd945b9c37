package statemachine

import "github.com/connectraft/connect/internal/system/private"

// These types hold the methods that only Connect's own packages call, through [private.Of].
type (
	access[V any]  = private.Access[V]
	privateRequest struct{ Request }
)

func (privateRequest) Wrap(r Request) privateRequest { return privateRequest{r} }
