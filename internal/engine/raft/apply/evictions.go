package apply

import (
	"slices"

	"github.com/connectraft/connect/internal/engine/idempotency"
	"github.com/connectraft/connect/internal/engine/raft/replica"
	"github.com/connectraft/connect/internal/engine/rollout"
)

// Evictions describes what must be evicted to bring the session table and the key tables back within their limits. It is immutable.
//
// The limits and the sizes of responses can differ between replicas, so Evictions is not replicated state. The leader copies its own
// into each command, and replicas evict only what the command specifies.
type Evictions struct {
	retention     *replica.Retention
	sessionVictim idempotency.User
	// keepSessions is 0 if there is no victim.
	keepSessions uint32
	// limited lists the users who cannot add a key while recent keys fill the table. If limitsAll is set, no user can.
	limited   []idempotency.User
	limitsAll bool
}

const (
	// sessionEvictionsMax bounds the work of planning. Later commands evict the remaining sessions.
	sessionEvictionsMax = 1024
	// lightUserDivisor determines the part of the key limit up to which a user is only limited when all are. It bounds Evictions.limited.
	lightUserDivisor = 256
)

// PlanEvictions returns the evictions that commands must carry, or nil. Below rollout.Format06 the result is never nil, so that the
// first command that uses a table raises the level.
func (s *State) PlanEvictions(b Budget) *Evictions {
	usage := s.TableUsage()
	limits := b.Limits(usage)
	sessions, active := s.Sessions()
	e, r := Evictions{}, replica.KeepAll

	// Sizes are converted to counts by their average. The next plan corrects the error.
	if evicted := e.planSessionVictim(s.sessions, usage.Sessions.Recent, limits.Sessions.Recent); evicted > 0 {
		r.Sessions = uint32(max(0, active-evicted))
	} else if usage.Sessions.Old > limits.Sessions.Old {
		r.Sessions = uint32(int64(active) + int64(sessions-active)*limits.Sessions.Old/usage.Sessions.Old)
	}
	if usage.Keys.Old > limits.Keys.Old {
		s.planOldKeys(&r, usage.Keys, limits.Keys.Old)
	}
	if usage.Keys.Recent > limits.Keys.Recent {
		r.RecentKeys = uint32(s.keys.recent.count * limits.Keys.Recent / usage.Keys.Recent)
		e.planRejections(s.keys, usage.Keys.Recent, limits.Keys.Recent)
	}
	if r == replica.KeepAll && s.format >= rollout.Format06 {
		return nil
	}
	e.retention = new(r)
	return new(e)
}

// planOldKeys sets the counts of r that reduce the old keys to limit bytes.
//
// From rollout.Format14 on, responses are evicted first. Bare keys take at most half of the group's
// memory for keys, so that a steady load does not evict every response after keyAgeMin.
func (s *State) planOldKeys(r *replica.Retention, usage Usage, limit int64) {
	old, recent := s.keys.old, s.keys.recent.count
	if s.format < rollout.Format14 {
		r.Keys = uint32(recent + old.count*limit/usage.Old)
		return
	}

	responses := old.count - s.keys.bare
	responseBytes := old.bytes - old.count*keyOverheadBytes
	keyBytes := usage.Old - responseBytes // includes the overhead of users
	perKey := float64(keyBytes) / float64(old.count)
	perResponse := float64(responseBytes) / float64(max(responses, 1))
	bareLimit := min(limit, (limit+usage.Recent)/2)

	// The responses get what all keys leave, or what the bare keys at their limit leave.
	withAllKeys := float64(limit-keyBytes) / perResponse
	withBareLimit := float64(limit-bareLimit) / (perKey + perResponse)
	kept := int64(min(float64(responses), max(withAllKeys, withBareLimit)))

	r.Responses = uint32(recent + kept)
	r.Keys = uint32(recent + kept + int64(float64(bareLimit)/perKey))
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

// EnvelopeFor returns the envelope for a user's command. key is nil if the command uses the session table.
// e may be nil.
func (e *Evictions) EnvelopeFor(user idempotency.User, key *idempotency.Key) replica.Envelope {
	if e == nil {
		e = &Evictions{}
	}
	if key == nil {
		return replica.Envelope{User: user, Victim: e.sessionVictim, KeepSessions: e.keepSessions, Retention: e.retention}
	}
	isLimited := e.limitsAll || slices.Contains(e.limited, user)
	return replica.Envelope{User: user, MayExceed: e.retention != nil && !isLimited, Retention: e.retention}
}

// applyEnvelope performs the evictions that follow a command.
func (s *State) applyEnvelope(e *replica.Envelope) {
	s.usesEnvelopes = true
	if r := e.Retention; r != nil {
		s.useFormat(rollout.Format06)
		s.keys.evictOld(r)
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
