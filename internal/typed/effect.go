package typed

import (
	"context"
	"time"
)

// Effect is a statemachine.EffectOf without its type parameters. The effect runner and package smtest use it.
type Effect struct {
	// Concurrency limits the attempts that run at once on a node, and Timeout the duration of each.
	Concurrency int
	Timeout     time.Duration

	// Backlog summarizes the outbox of a state. It must not run concurrently with a command.
	Backlog func(state any) Backlog
	// Fetch returns copies of the selected items. It calls read once, to run a query on the state machine.
	Fetch func(read func(query []byte) ([]byte, error), s Selection) ([]Item, error)
	// Run makes one attempt, and returns the command that records its result. An error means that the effect must be
	// retried. caller is a statemachine.Caller. Run is nil if the effect is unbound.
	Run func(ctx context.Context, caller any, item Item) (command []byte, err error)
	// Result returns the statemachine.Request that records a result or a permanent failure.
	Result func(key string, result any, failure error) (request any, err error)
	// Resume returns the command that sets Backlog.Resumed.
	Resume func(generation string) (command []byte, err error)
}

// Item is a pending effect.
type Item struct {
	// ID is positive and increases monotonically within an outbox.
	ID   int64
	Key  string
	Args any
	// Err is set if the item is invalid, which means that its arguments cannot be encoded and decoded.
	Err error
}

// Selection selects items of an outbox: those in IDs that are still pending, and the first Limit items after the ID After.
type Selection struct {
	IDs   []int64
	After int64
	Limit int
	// OnlyIDs omits the keys and arguments from the result.
	OnlyIDs bool
	// AllowInvalid includes invalid items in the result. Without it, such an item is an error.
	AllowInvalid bool
}

// Backlog summarizes an outbox.
type Backlog struct {
	Len int
	// Oldest is the replicated time at which the first item was added, and NewestID is the ID of the last item. Both are
	// zero if the outbox is empty.
	Oldest   time.Time
	NewestID int64
	// Resumed is the last cluster generation in which an operator resumed effects.
	Resumed string
}
