package apply

import (
	"cmp"
	"container/list"
	"encoding/binary"
	"fmt"

	"github.com/connectraft/connect/internal/engine/idempotency"
	"github.com/connectraft/connect/internal/engine/raft/replica"
	"github.com/connectraft/connect/internal/system/codec"
)

// These approximate the memory of a session without its responses, and of one element of session.responses.
const (
	sessionOverheadBytes  = 208
	responseOverheadBytes = 24
)

// ownedSessions holds the sessions of one user.
type ownedSessions struct {
	user idempotency.User
	// lru lists the sessions, the least recently used one first. It is never empty.
	lru list.List
	// memory is the sum of session.memory.
	memory int64
	// position is the user's place in the rankings of the table.
	position struct{ byCount, byMemory int }
}

func (o *ownedSessions) oldest() *session { return o.lru.Front().Value.(*session) }

func userOf(c *replica.Command) idempotency.User {
	if c.Envelope == nil {
		return 0
	}
	return c.Envelope.User
}

// find returns a session, or nil if it does not exist or belongs to another user.
func (t *sessions) find(id uint64, user idempotency.User) *session {
	s := t.byID[id]
	if s != nil && s.owner != 0 && s.owner != user {
		return nil
	}
	return s
}

// newOwnerRankings returns the rankings of the session table. Their order is part of the log format.
func newOwnerRankings() (byCount, byMemory ranking[*ownedSessions]) {
	byCount.position = func(o *ownedSessions) *int { return &o.position.byCount }
	byCount.compare = func(a, b *ownedSessions) int {
		return cmp.Or(cmp.Compare(b.lru.Len(), a.lru.Len()), cmp.Compare(b.user, a.user))
	}
	byMemory.position = func(o *ownedSessions) *int { return &o.position.byMemory }
	byMemory.compare = func(a, b *ownedSessions) int {
		return cmp.Or(cmp.Compare(b.memory, a.memory), cmp.Compare(b.user, a.user))
	}
	return byCount, byMemory
}

// victim returns the session to evict at one of the constant limits. The table must not be empty.
func (t *sessions) victim(owners *ranking[*ownedSessions], clock int64) *session {
	if t.evictsIdleFirst && t.oldest.isIdle(clock) {
		return t.oldest
	}
	return owners.first().oldest()
}

// evictIdle removes the least recently used sessions until keep remain. It reports false if it stopped at an active session.
func (t *sessions) evictIdle(keep uint32, clock int64) (isEnough bool) {
	for uint32(len(t.byID)) > keep {
		if !t.oldest.isIdle(clock) {
			return false
		}
		t.remove(t.oldest)
	}
	return true
}

// evict removes the least recently used sessions of a user who has more than keep. It does nothing if keep is 0.
func (t *sessions) evict(user idempotency.User, keep int) {
	o := t.byOwner[user]
	for keep > 0 && o != nil && o.lru.Len() > keep {
		t.remove(o.oldest())
	}
}

func (t *sessions) addToOwner(s *session) {
	o := t.byOwner[s.owner]
	if o == nil {
		o = &ownedSessions{user: s.owner}
		t.byOwner[s.owner] = o
	}
	s.element = o.lru.PushBack(s)
	t.byCount.update(o, true)
	t.updateMemory(s)
}

func (t *sessions) removeFromOwner(s *session) {
	o := t.byOwner[s.owner]
	o.lru.Remove(s.element)
	t.byCount.update(o, o.lru.Len() > 0)
	t.setMemory(s, 0)
	if o.lru.Len() == 0 {
		delete(t.byOwner, s.owner)
	}
}

// updateMemory must be called when the responses of a session have changed.
func (t *sessions) updateMemory(s *session) {
	t.setMemory(s, int64(sessionOverheadBytes+len(s.responses)*responseOverheadBytes+s.bytes))
}

func (t *sessions) setMemory(s *session, memory int64) {
	o, growth := t.byOwner[s.owner], memory-s.memory
	s.memory += growth
	o.memory += growth
	t.memory += growth
	if s.isActive {
		t.activeMemory += growth
	}
	t.byMemory.update(o, o.lru.Len() > 0)
}

// appendOwners appends a uvarint ID and a u64 owner for each session that has an owner, the least recently used one first.
func (t *sessions) appendOwners(dst []byte) []byte {
	for s := t.oldest; s != nil; s = s.newer {
		if s.owner != 0 {
			dst = binary.LittleEndian.AppendUint64(binary.AppendUvarint(dst, s.id), uint64(s.owner))
		}
	}
	return dst
}

// parseOwners assigns owners to the sessions of a snapshot.
func (t *sessions) parseOwners(src []byte) error {
	for d := codec.NewReader(src); !d.Done(); {
		s, owner := t.byID[d.Uvarint()], idempotency.User(d.U64())
		if s == nil || d.Failed() {
			return fmt.Errorf("%w: owner of a session", ErrMalformed)
		}
		t.removeFromOwner(s)
		s.owner = owner
		t.addToOwner(s)
		t.markChanged(s)
	}
	return nil
}
