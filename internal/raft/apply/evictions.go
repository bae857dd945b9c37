package apply

import (
	"slices"

	"github.com/connectraft/connect/internal/raft/idempotency"
	"github.com/connectraft/connect/internal/raft/replica"
	"github.com/connectraft/connect/internal/raft/rollout"
)

// Evictions describes what must be evicted to bring the session table and the key tables back within their limits. It is immutable.
//
// The limits and the sizes of responses can differ between replicas, so Evictions is not replicated state. The leader copies its own
// into each command, and replicas evict only what the command specifies.
type Evictions struct {
	// retention is nil in a result of PlanEvictions05.
	retention                *replica.Retention
	sessionVictim, keyVictim idempotency.User
	// keepSessions and keepFrom are 0 if there is no victim.
	keepSessions uint32
	keepFrom     uint64
	// limited lists the users who cannot add a key while recent keys fill the table. If limitsAll is set, no user can.
	limited   []idempotency.User
	limitsAll bool
}

const (
	// sessionEvictionsMax bounds the work of planning. Later commands evict the remaining sessions.
	sessionEvictionsMax = 1024
	// lightUserDivisor determines the part of the key limit up to which a user is only limited when all are. It bounds Evictions.limited.
	lightUserDivisor = 256
	// emptyTablesMax is the number of empty key tables that do not yet justify a new format.
	emptyTablesMax = 1024
)

// UsesKeys reports whether the log shows that the group's members support keyed writes.
func (s *State) UsesKeys() bool { return len(s.keys.byUser) > 0 || s.format >= rollout.Format06 }

// PlanEvictions returns evictions that require rollout.Format06, or nil if commands need not carry any.
func (s *State) PlanEvictions(b Budget) *Evictions {
	usage := s.TableUsage()
	limits := b.Limits(usage)
	sessions, active := s.Sessions()
	oldKeys, recentKeys := s.keys.old.count, s.keys.recent.count
	unlimited := replica.Retention{Sessions: replica.Unlimited, Keys: replica.Unlimited, RecentKeys: replica.Unlimited}
	e, r := Evictions{}, unlimited

	// Sizes are converted to counts by their average. The next plan corrects the error.
	if evicted := e.planSessionVictim(s.sessions, usage.Sessions.Recent, limits.Sessions.Recent); evicted > 0 {
		r.Sessions = uint32(max(0, active-evicted))
	} else if usage.Sessions.Old > limits.Sessions.Old {
		r.Sessions = uint32(int64(active) + int64(sessions-active)*limits.Sessions.Old/usage.Sessions.Old)
	}
	if usage.Keys.Old > limits.Keys.Old {
		r.Keys = uint32(recentKeys + oldKeys*limits.Keys.Old/usage.Keys.Old)
	}
	if usage.Keys.Recent > limits.Keys.Recent {
		r.RecentKeys = uint32(recentKeys * limits.Keys.Recent / usage.Keys.Recent)
		e.planRejections(s.keys, usage.Keys.Recent, limits.Keys.Recent)
	}
	if r == unlimited && !s.needsFormat06(usage, b) {
		return nil
	}
	e.retention = new(r)
	return new(e)
}

// needsFormat06 reports whether a group that has nothing to evict should still leave the rule of release 0.5, because that rule would
// evict soon, or keeps too many empty tables.
func (s *State) needsFormat06(usage TableUsage, b Budget) bool {
	if s.format >= rollout.Format06 {
		return false
	}
	t := s.sessions
	isHalfFull := len(t.byID) > t.limits.extended/2 || t.bytes > t.limits.bytes/2
	if isHalfFull && len(t.byOwner) > 1 {
		return true
	}
	return max(usage.Sessions.Total(), usage.Keys.Total()) > b.equalShare() || s.keys.empty.Len() > emptyTablesMax
}

// planSessionVictim selects sessions of the user who takes the most memory, and returns their number. The user keeps one session, and
// an equal share of the limit.
func (e *Evictions) planSessionVictim(t *sessions, memory, limit int64) (evicted int) {
	if memory <= limit {
		return 0
	}
	victim := t.byMemory.first()
	excess := min(memory-limit, victim.memory-limit/int64(len(t.byOwner)))
	keep := victim.lru.Len()
	keepMin := max(1, keep-sessionEvictionsMax)
	for element := victim.lru.Front(); excess > 0 && keep > keepMin; element = element.Next() {
		excess -= element.Value.(*session).memory
		keep--
	}
	e.sessionVictim, e.keepSessions = victim.user, uint32(keep)
	return victim.lru.Len() - keep
}

// planRejections selects the users who get ErrKeyLimit. Recent keys cannot be evicted, so one user can hold the whole limit. The others
// may then exceed it, each until they have as much as remains below twice the limit. Light users share a further quarter.
func (e *Evictions) planRejections(keys *keyTables, recent, limit int64) {
	if e.limitsAll = recent > 2*limit+limit/4; e.limitsAll {
		return
	}
	allowance := max(2*limit-recent, limit/lightUserDivisor)
	keys.byRecent.walk(0, func(t *keyTable) bool {
		if t.recent.bytes <= allowance {
			return false
		}
		e.limited = append(e.limited, t.user)
		return true
	})
}

// NeedsFormat06 reports whether e is a result of PlanEvictions other than nil.
func (e *Evictions) NeedsFormat06() bool { return e != nil && e.retention != nil }

// EnvelopeFor returns the envelope for a user's command, and sets key.KeepFrom. key is nil if the command uses the session table.
// e may be nil.
func (e *Evictions) EnvelopeFor(user idempotency.User, key *idempotency.Key) replica.Envelope {
	if e == nil {
		e = &Evictions{}
	}
	if key == nil {
		return replica.Envelope{User: user, Victim: e.sessionVictim, KeepSessions: e.keepSessions, Retention: e.retention}
	}
	key.KeepFrom = e.keepFrom
	hasLimit := e.keepFrom != 0 || e.retention != nil
	isLimited := e.limitsAll || slices.Contains(e.limited, user)
	return replica.Envelope{User: user, Victim: e.keyVictim, MayExceed: hasLimit && !isLimited, Retention: e.retention}
}

// applyEnvelope performs the evictions that follow a command.
func (s *State) applyEnvelope(e *replica.Envelope) {
	s.usesEnvelopes = true
	if r := e.Retention; r != nil {
		s.useFormat(rollout.Format06)
		s.keys.evictOld(r.Keys)
		if isEnough := s.sessions.evictIdle(r.Sessions, s.at.Clock); isEnough {
			return
		}
	}
	s.sessions.evict(e.Victim, int(e.KeepSessions))
}

// IsSessionCommand reports whether a system command opens or closes a session.
func IsSessionCommand(command []byte) bool {
	return len(command) > 0 && slices.Contains([]byte{systemOpenSession, systemOpenExtra, systemCloseSession}, command[0])
}
