package statemachine

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"reflect"
	"strconv"
	"time"
)

// Leases holds at most one lease per key, each with a value of type V, such as a job or the name of
// the holder. K is a string or an integer type. The zero value is empty and ready to use.
//
// Each Leases must be a field of the state, directly or through nested structs, and needs a [Lease]
// declaration. Snapshots, rollbacks, on-disk storage and watched reads treat it like a [Map]. Do not
// copy a Leases; pass a pointer.
//
// The key of a lease is its shard key, and a split partitions a Leases automatically.
type Leases[K cmp.Ordered, V any] struct {
	// Stored is exported for snapshots, and is not for users.
	Stored leaseTables[K, V]
}

// leaseTables is the data of a Leases. Like leaseRow, it is part of the snapshot format.
//
// Invariant: between commands, Held and Expiry have the same keys. A renewal changes only Expiry,
// which no read accesses, so it wakes no waiter.
type leaseTables[K cmp.Ordered, V any] struct {
	Held   Map[K, leaseRow[V]]
	Expiry Timers[K]
	// Ended has the largest token of all ended leases, under the key "". A change of a plain field
	// would reevaluate every watched read.
	Ended Map[string, uint64]
}

type leaseRow[V any] struct {
	Token uint64
	User  string
	Value V
}

// Grant describes a new lease. Return it from the write that has granted the lease, so that clients
// can call that write with [LeaseOf.Hold].
type Grant[K cmp.Ordered, V any] struct {
	Key K
	// Token is larger than every earlier token of the key. A holder may be paused beyond the end of
	// its lease, so a resource should reject a token below the largest that it has seen for the key.
	//
	// A token is at least the replicated time in microseconds, which JavaScript does not round
	// before the year 2255. Tokens therefore also rise across a restore, a recovery, a failover to a
	// standby and a split, unless replicated time was ahead of the clocks; see [Meta].
	Token uint64
	Value V
	// Duration is how long the lease lasts after its grant, and after each renewal.
	Duration time.Duration
	// User is the only user who can renew or release the lease.
	User string `json:",omitempty"`
}

// The errors of leases.
var (
	// ErrHeld means that a key already has a lease.
	ErrHeld = NewError("HELD", "the key has a lease")
	// ErrNotHeld means that a lease has ended or may have ended, or belongs to another user.
	ErrNotHeld = NewError("NOTHELD", "the lease is not held")
)

var (
	errLeasesUndeclared = errors.New("statemachine: only a write or a handler of a service can grant a lease, " +
		"and only in a field of its state; in a test, use smtest.NewState")
	errOtherUser = fmt.Errorf(`%w: it was granted to another user; the granting write must pass `+
		`its field tagged connect:"user" to Grant`, ErrNotHeld)
	errForeignLease = NewError("CROSSSLOT", "the key of the lease belongs to another shard; "+
		"give it the hash tag of the write's key, as in {mail}17")
)

// Grant starts a lease on key, or returns [ErrHeld] if the key has one. user is the argument field
// with the tag connect:"user"; see [Command].
//
// On a sharded cluster, Grant fails with the code CROSSSLOT if key belongs to another shard. Before
// the version of [LeaseOf.Since], it returns [ErrInactive]. After an error, nothing has changed.
func (l *Leases[K, V]) Grant(meta Meta, key K, value V, user string) (Grant[K, V], error) {
	duration, err := l.Stored.Expiry.schedule.leaseOf(l).admit(meta, key)
	if err != nil {
		return Grant[K, V]{}, err
	}
	if _, isHeld := l.Stored.Held.Get(key); isHeld {
		return Grant[K, V]{}, ErrHeld
	}

	// Commands can have equal times, so the time alone could repeat a token.
	token := max(uint64(max(meta.Time.UnixMicro(), 0)), l.Stored.Ended.At("")+1)
	l.Stored.Held.Set(key, leaseRow[V]{token, user, value})
	l.Stored.Expiry.Set(key, meta.Time.Add(duration))
	return Grant[K, V]{key, token, value, duration, user}, nil
}

// Check returns [ErrNotHeld] unless the current lease on key has this token and this user.
func (l *Leases[K, V]) Check(key K, token uint64, user string) error {
	row, isHeld := l.Stored.Held.Get(key)
	if !isHeld || row.Token != token {
		return ErrNotHeld
	}
	if row.User != user {
		return errOtherUser
	}
	return nil
}

// Delete ends the lease on key, if it has one, and does not call the handler. The holder learns of
// it only at its next renewal, so call [Leases.Check] first, unless you mean to revoke the lease.
func (l *Leases[K, V]) Delete(key K) {
	if token := l.Stored.Held.At(key).Token; token > l.Stored.Ended.At("") {
		l.Stored.Ended.Set("", token)
	}
	l.Stored.Held.Delete(key)
	l.Stored.Expiry.Delete(key)
}

// Get returns the value of the lease on key, and reports whether the key has a lease.
func (l *Leases[K, V]) Get(key K) (V, bool) {
	row, isHeld := l.Stored.Held.Get(key)
	return row.Value, isHeld
}

// All yields the keys and values of the leases in key order. The loop body may grant and delete leases.
func (l *Leases[K, V]) All() iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		l.Stored.Held.All()(func(key K, row leaseRow[V]) bool { return yield(key, row.Value) })
	}
}

// Len returns the number of leases.
func (l *Leases[K, V]) Len() int { return l.Stored.Held.Len() }

// anyLeases is a Leases with any key and value types.
type anyLeases interface {
	attach(*schedule)
	// retain deletes the leases of the keys for which owns returns false.
	retain(owns func(key string) bool)
}

func (l *Leases[K, V]) attach(s *schedule) { l.Stored.Expiry.attach(s) }

func (l *Leases[K, V]) retain(owns func(key string) bool) {
	for key := range l.All() {
		if !owns(shardKeyText(key)) {
			l.Delete(key)
		}
	}
}

// shardKeyText returns the text that selects the slot of a string or an integer.
func shardKeyText(key any) string {
	switch v := reflect.ValueOf(key); {
	case v.CanInt():
		return strconv.FormatInt(v.Int(), 10)
	case v.CanUint():
		return strconv.FormatUint(v.Uint(), 10)
	default:
		return v.String()
	}
}
