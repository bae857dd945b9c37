package apply

import (
	"cmp"
	"math"
)

// Usage is the approximate memory of sessions or of idempotency keys, in bytes, including their responses.
type Usage struct {
	// Recent covers active sessions, or keys younger than keyAgeMin. Old covers the rest, which is evicted first.
	Recent, Old int64
}

// Total returns the sum of both classes.
func (u Usage) Total() int64 { return u.Recent + u.Old }

// TableUsage is the memory of both tables, for one or more groups.
type TableUsage struct{ Sessions, Keys Usage }

// Add adds v to u if sign is 1, and subtracts it if sign is -1.
func (u *TableUsage) Add(v TableUsage, sign int64) {
	u.Sessions.Recent += sign * v.Sessions.Recent
	u.Sessions.Old += sign * v.Sessions.Old
	u.Keys.Recent += sign * v.Keys.Recent
	u.Keys.Old += sign * v.Keys.Old
}

// TableUsage returns the memory of this group's tables.
func (s *State) TableUsage() TableUsage {
	s.sessions.count(s.at.Clock) // updates activeMemory
	overhead := func(users int) int64 { return int64(max(0, users-1)) * userOverheadBytes }
	return TableUsage{
		Sessions: Usage{Recent: s.sessions.activeMemory, Old: s.sessions.memory - s.sessions.activeMemory},
		Keys: Usage{
			Recent: s.keys.recent.bytes + overhead(s.keys.byRecent.Len()),
			Old:    s.keys.old.bytes + overhead(s.keys.byOld.Len()),
		},
	}
}

// Budget is the memory that one group shares with the other replicas on its node.
//
// Recent data can take the whole limit, and old data gets what remains. Within each class, a group can use what the others leave, and
// always has an equal share. The sum can therefore reach twice the limit, until the groups above their share have evicted.
type Budget struct {
	// Limit is the bytes for the sessions of all replicas, and again for their keys. It is 0 on a
	// node without a memory limit; see Totals.
	Limit int64
	// Groups is the number of replicas, and at least 1.
	Groups int64
	// Others is the usage of the other replicas.
	Others TableUsage
}

// oldKeysDivisor determines the part of a limit that old keys can take even if recent keys fill it. Without that reserve, one user's
// burst would evict the old keys of all users. It is additional memory, so it never causes a rejection.
const oldKeysDivisor = 16

// Without a memory limit, keys get keyBytesDefault, or groupKeyBytes per group if that is more.
// One group never gets more than keyBytesDefault.
const (
	keyBytesDefault = 256 << 20
	groupKeyBytes   = 64 << 20
)

// Totals returns the bytes for the sessions and for the keys of all replicas.
func (b Budget) Totals() (sessions, keys int64) {
	return cmp.Or(b.Limit, math.MaxInt64), cmp.Or(b.Limit, max(keyBytesDefault, b.Groups*groupKeyBytes))
}

// Limits returns the limits of a group with the given usage.
func (b Budget) Limits(own TableUsage) TableUsage {
	sessions, keys := b.Totals()
	limits := TableUsage{
		Sessions: b.tableLimits(sessions, own.Sessions, b.Others.Sessions, 0),
		Keys:     b.tableLimits(keys, own.Keys, b.Others.Keys, keys/oldKeysDivisor),
	}

	if b.Limit == 0 && keys > keyBytesDefault {
		alone := Budget{Groups: 1}.Limits(own).Keys
		limits.Keys = Usage{min(limits.Keys.Recent, alone.Recent), min(limits.Keys.Old, alone.Old)}
	}
	return limits
}

func (b Budget) tableLimits(total int64, own, others Usage, oldMin int64) Usage {
	old := max(total-own.Recent-others.Recent, oldMin)
	return Usage{Recent: max(total-others.Recent, total/b.Groups), Old: max(old-others.Old, old/b.Groups)}
}
