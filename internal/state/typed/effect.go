package typed

import (
	"context"
	"crypto/sha256"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// Effect is a statemachine.EffectOf without its type parameters. The effect runner and package smtest use it.
type Effect struct {
	EffectPolicy

	// Observe makes the outbox of a state call removed for each item that a command removes. It must not run concurrently with one.
	// isAbandoned reports whether the item's result is statemachine.ErrAbandoned.
	Observe func(state any, removed func(id int64, isAbandoned bool))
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

// EffectPolicy holds the options of a statemachine.EffectOf.
type EffectPolicy struct {
	// Concurrency limits the attempts that run at once on a node, and Timeout the duration of each.
	Concurrency int
	Timeout     time.Duration
	// The backoff of an item doubles with each failure, from BackoffMin to BackoffMax. MaxAge is 0 if items never expire.
	BackoffMin, BackoffMax, MaxAge time.Duration

	IsOrdered, HasTenants, IsCancelable bool
}

// RetryAfterError is the result of statemachine.RetryAfter.
type RetryAfterError struct {
	Err   error
	Delay time.Duration
}

func (e *RetryAfterError) Error() string { return e.Err.Error() }
func (e *RetryAfterError) Unwrap() error { return e.Err }

// ParseEffectKey parses the key of an item. group is the group that added the item; a split may have moved it since.
func ParseEffectKey(key string) (effect string, group uint64, id int64, ok bool) {
	var numbers [3]uint64 // the counter, the time and the group
	for i := range numbers {
		dash := strings.LastIndexByte(key, '-')
		n, err := strconv.ParseUint(key[dash+1:], 10, 64)
		if dash < 0 || err != nil {
			return "", 0, 0, false
		}
		key, numbers[i] = key[:dash], n
	}
	return key, numbers[2], int64(numbers[1] + numbers[0]), true
}

// Item is a pending effect.
type Item struct {
	// ID is positive and increases monotonically within an outbox.
	ID   int64
	Key  string
	Args any
	// OrderKey and Tenant are bounded in size, and empty unless declared. LabelErr is set if a function that computes them panicked.
	OrderKey, Tenant string
	LabelErr         error
	// Err is set if the item is invalid, which means that its arguments cannot be encoded and decoded.
	Err error
}

// ShortLabel returns a copy of an order key or tenant whose size is bounded. Different labels have different results.
func ShortLabel(label string) string {
	const prefixBytes = 36
	if len(label) <= prefixBytes+2*sha256.Size {
		return strings.Clone(label)
	}
	return fmt.Sprintf("%s...%x", label[:prefixBytes], sha256.Sum256([]byte(label)))
}

// Selection selects items of an outbox: those in IDs that are still pending, and the first Limit items after the ID After.
type Selection struct {
	IDs   []int64
	After int64
	Limit int
	// OnlyIDs omits the arguments from the result.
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
