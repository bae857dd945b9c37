package admin

import "github.com/connectraft/connect/internal/protocol/listing"

// ListRequest requests a page of effects, timers or state values. All fields are optional.
type ListRequest struct {
	listing.Selection
	Group  uint64 `json:"group,omitempty"`
	Limit  int    `json:"limit,omitempty"`
	Cursor string `json:"cursor,omitempty"`
}

// List is a page of items, in the order of their groups.
type List[T any] struct {
	Items []T `json:"items"`
	// Unavailable has the error of each group that this page skipped.
	Unavailable map[uint64]string `json:"unavailable,omitempty"`
	// Next is the cursor of the next page. It is empty only on the last page.
	Next string `json:"next,omitempty"`
}

// EffectKey is the body of a request to retry or cancel an outbox item.
type EffectKey struct {
	Key string `json:"key"`
	// Order replaces Key to cancel all items of an order key. The response is then a Canceled.
	listing.Order
}

// Canceled is the response to the cancellation of an order key.
type Canceled struct {
	Done bool `json:"done"`
	// Items counts the canceled items. It can be too low if a step had to be retried.
	Items int `json:"canceled"`
}
