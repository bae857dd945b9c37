package statemachine

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/connectraft/connect/internal/state/typed"
)

// leaseDurationMin is the shortest duration of which a fifth is the 0.6 s that Grace never absorbs.
// The deadline of a holder relies on that; see hold.go.
const leaseDurationMin = 3 * time.Second

// LeaseOf is the result of [Lease].
type LeaseOf[S any, K cmp.Ordered, V any] struct {
	// Renew is the write NAME.renew, which restarts the duration of a lease. Release is the write
	// NAME.release, which ends a lease and calls the handler. Both return [ErrNotHeld] as
	// [Leases.Check] does, and are marked with [Command.Frees]. [LeaseOf.Hold] calls them.
	Renew, Release *Command[S, LeaseArgs[K], struct{}]

	declaration *typed.Declaration
	field       func(S) *Leases[K, V]
	grace       *Rule[S]
	parts       []On[S]
}

// LeaseArgs identifies a lease in a command of its holder. Connect sets User; see [Command].
type LeaseArgs[K cmp.Ordered] struct {
	Key   K
	Token uint64
	User  string `connect:"user"`
}

// Validate calls the method Validate of the key, if it has one.
func (a LeaseArgs[K]) Validate() error {
	if key, hasMethod := any(&a.Key).(typed.Validator); hasMethod {
		return key.Validate()
	}
	return nil
}

// Lease declares a [Leases] field, whose address field returns. Pass the result to the service along
// with its commands. It includes the commands [LeaseOf.Renew] and [LeaseOf.Release].
//
// A lease expires when it has not been renewed for duration, which must be at least 3 s, and cannot
// change after it is deployed. After an outage, no lease that was still valid expires until the
// group has accepted writes for that long again; see [Grace].
//
// The handler ended, if not nil, runs on every replica when a lease expires or is released. Like the
// handler of a [Timer], it may modify the state, and must be deterministic.
func Lease[S any, K cmp.Ordered, V any](name string, field func(state S) *Leases[K, V], duration time.Duration,
	ended func(state S, meta Meta, key K, value V)) *LeaseOf[S, K, V] {
	end := func(state S, meta Meta, key K) {
		value, _ := field(state).Get(key)
		field(state).Delete(key)
		if ended != nil {
			ended(state, meta, key, value)
		}
	}
	extend := func(state S, meta Meta, key K) { field(state).Stored.Expiry.Set(key, meta.Time.Add(duration)) }
	expire := Timer(name+".expire", func(state S) *Timers[K] { return &field(state).Stored.Expiry }, end)

	l := &LeaseOf[S, K, V]{field: field, grace: Grace(expire, duration)}
	l.Renew = l.holderWrite(name+".renew", extend).Doc("Renew a lease.")
	l.Release = l.holderWrite(name+".release", end).Doc("Release a lease.")
	l.parts = []On[S]{expire, l.grace, l.Renew, l.Release}

	d := newRule[S]("leases "+name, new(rule)).Declaration()
	d.Rule, d.Source, d.Func, l.declaration = "", l, ended, d // the rule is the grace period
	for _, part := range l.parts {
		part.Declaration().IsPart = true
		d.Parts = append(d.Parts, part.Declaration())
	}
	if duration < leaseDurationMin {
		addError(d, fmt.Sprintf("invalid duration %v: want at least %v", duration, leaseDurationMin))
	}
	return l
}

// holderWrite declares a write that calls do if the caller holds the lease.
func (l *LeaseOf[S, K, V]) holderWrite(name string, do func(S, Meta, K)) *Command[S, LeaseArgs[K], struct{}] {
	return Write(name, func(state S, meta Meta, a LeaseArgs[K]) (struct{}, error) {
		err := l.field(state).Check(a.Key, a.Token, a.User)
		if err == nil {
			do(state, meta, a.Key)
		}
		return struct{}{}, err
	}).Key("Key").Frees()
}

// Since makes the leases start at a service version, so that a deployed service can adopt them in a
// rolling upgrade. It declares that version, as [Rule.Since] does. Since returns l.
func (l *LeaseOf[S, K, V]) Since(version int) *LeaseOf[S, K, V] {
	l.grace.Since(version)
	l.Renew.Since(version)
	l.Release.Since(version)
	return l
}

// Declaration implements [On], and is not for users.
func (l *LeaseOf[S, K, V]) Declaration() *typed.Declaration { return l.declaration }

func (l *LeaseOf[S, K, V]) bind(s stateOf[S]) (binding, error) {
	if l.field == nil {
		return nil, fmt.Errorf("%s: declared with a nil function", l.declaration.Name)
	}

	b := &boundLease{reservedName: reservedName{l.declaration, errIsRule}, grace: l.grace.rule,
		locate: func(state any) anyLeases { return l.field(state.(S)) }}
	var errs []error
	for _, part := range l.parts {
		bound, err := part.bind(s)
		b.parts, errs = append(b.parts, bound), append(errs, err)
	}
	return b, errors.Join(errs...)
}

// boundLease is the binding of a Lease in one machine.
type boundLease struct {
	reservedName
	parts  []binding
	grace  *rule
	locate func(state any) anyLeases

	// initLeases sets machine, and field to the declared field of its state.
	machine *machine
	field   anyLeases
}

func (b *boundLease) address(state any) any { return b.locate(state) }

// initLeases connects the Leases fields of a newly created state with their bindings.
func (m *machine) initLeases(leases []*boundLease) {
	m.schedule.leases = leases
	for _, b := range leases {
		b.machine, b.field = m, b.locate(m.state)
		b.field.attach(&m.schedule) // smtest.NewState calls writes without Apply
	}
}

// leaseOf returns the binding of a Leases, or nil if that is no field of the state. s may be nil.
func (s *schedule) leaseOf(field anyLeases) *boundLease {
	if s == nil {
		return nil
	}
	for _, b := range s.leases {
		if b.field == field {
			return b
		}
	}
	return nil
}

// admit returns the duration of a new lease, or why its holder could not renew it. b may be nil.
func (b *boundLease) admit(meta Meta, key any) (time.Duration, error) {
	if b == nil {
		return 0, errLeasesUndeclared
	}
	if !b.grace.declaration.AppliesIn(meta.Version) {
		return 0, ErrInactive
	}
	if shard := b.machine.topics; shard != nil && !shard.owns(shardKeyText(key)) {
		return 0, errForeignLease
	}
	return b.grace.grace, nil
}
