package apply

import (
	"slices"

	"github.com/connectraft/connect/internal/raft/idempotency"
	"github.com/connectraft/connect/internal/raft/replica"
)

// Evictions describes what must be evicted to bring the session table and the key tables back within their limits. It is immutable.
//
// The limits and the sizes of responses can differ between replicas, so Evictions is not replicated state. The leader copies its own
// into each command, and replicas evict only what the command specifies.
//
// The victim is always the user who takes the most memory, and keeps at least an equal share of the limit.
type Evictions struct {
	sessionVictim, keyVictim idempotency.User
	// keepSessions and keepFrom are 0 if the sessions or the keys, respectively, are within the limit.
	keepSessions uint32
	keepFrom     uint64
	// limited lists the users who cannot add a key while the victim's keys are too recent to be evicted.
	limited []idempotency.User
}

const (
	// sessionEvictionsMax bounds the work of planning. Later commands evict the remaining sessions.
	sessionEvictionsMax = 1024
	// reservedShares is the divisor that turns a user's equal share of the key limit into the bytes that the user can always store.
	reservedShares = 8
)

// TableBytes returns the approximate memory of the sessions and of the idempotency keys, including their responses.
func (s *State) TableBytes() (sessions, keys int64) { return s.sessions.memory, s.keys.bytes() }

// UsesKeys reports whether the state reflects a keyed write.
func (s *State) UsesKeys() bool { return len(s.keys) > 0 }

// Evictions returns nil if the sessions and the keys each take at most limit bytes. The limit for keys is at most keyTableBytes.
func (s *State) Evictions(limit int64) *Evictions {
	var e Evictions
	e.planSessions(s.sessions, limit)
	e.planKeys(s.keys, min(limit, keyTableBytes))
	if e.keepSessions == 0 && e.keepFrom == 0 {
		return nil
	}
	return new(e)
}

func (e *Evictions) planSessions(t *sessions, limit int64) {
	if t.memory <= limit {
		return
	}
	victim := t.heaviest((*ownedSessions).size)
	excess := min(t.memory-limit, victim.memory-limit/int64(len(t.byOwner)))
	keep := victim.lru.Len()
	keepMin := max(1, keep-sessionEvictionsMax)
	for element := victim.lru.Front(); excess > 0 && keep > keepMin; element = element.Next() {
		excess -= element.Value.(*session).memory
		keep--
	}
	e.sessionVictim, e.keepSessions = victim.user, uint32(keep)
}

func (e *Evictions) planKeys(tables keyTables, limit int64) {
	total := tables.bytes()
	if total <= limit {
		return
	}
	victim, users := tables[0], int64(0)
	for _, t := range tables {
		if t.bytes > victim.bytes {
			victim = t
		}
		if t.bytes > 0 {
			users++
		}
	}
	share := limit / users
	e.keyVictim, e.keepFrom = victim.user, victim.oldestWithin(max(victim.bytes-(total-limit), share))

	// Recent keys cannot be evicted, so one user can hold the whole limit. The others may then exceed it, each until they have as
	// much as remains below twice the limit. This always leaves capacity for the next user.
	allowance := max(2*limit-total, share/reservedShares)
	for _, t := range tables {
		if t.bytes > allowance {
			e.limited = append(e.limited, t.user)
		}
	}
}

// EnvelopeFor returns the envelope for a user's command, and sets key.KeepFrom. key is nil if the command uses the session table.
// e may be nil.
func (e *Evictions) EnvelopeFor(user idempotency.User, key *idempotency.Key) replica.Envelope {
	if e == nil {
		e = &Evictions{}
	}
	if key == nil {
		return replica.Envelope{User: user, Victim: e.sessionVictim, KeepSessions: e.keepSessions}
	}
	key.KeepFrom = e.keepFrom
	return replica.Envelope{User: user, Victim: e.keyVictim, MayExceed: e.keepFrom != 0 && !slices.Contains(e.limited, user)}
}

// IsSessionCommand reports whether a system command opens or closes a session.
func IsSessionCommand(command []byte) bool {
	return len(command) > 0 && slices.Contains([]byte{systemOpenSession, systemOpenExtra, systemCloseSession}, command[0])
}
