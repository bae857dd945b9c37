package apply

import (
	"cmp"
	"container/list"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"

	"github.com/connectraft/connect/internal/raft/idempotency"
	"github.com/connectraft/connect/internal/raft/replica"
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
}

func (o *ownedSessions) count() int64     { return int64(o.lru.Len()) }
func (o *ownedSessions) size() int64      { return o.memory }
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

// heaviest returns the sessions of the user with the largest weight. The table must not be empty.
func (t *sessions) heaviest(weight func(*ownedSessions) int64) *ownedSessions {
	return slices.MaxFunc(slices.Collect(maps.Values(t.byOwner)), func(a, b *ownedSessions) int {
		return cmp.Or(cmp.Compare(weight(a), weight(b)), cmp.Compare(a.user, b.user))
	})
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
	s.element, s.memory = o.lru.PushBack(s), 0
	t.updateMemory(s)
}

func (t *sessions) removeFromOwner(s *session) {
	o := t.byOwner[s.owner]
	o.lru.Remove(s.element)
	o.memory -= s.memory
	t.memory -= s.memory
	if o.lru.Len() == 0 {
		delete(t.byOwner, s.owner)
	}
}

// updateMemory must be called when the responses of a session have changed.
func (t *sessions) updateMemory(s *session) {
	growth := int64(sessionOverheadBytes+len(s.responses)*responseOverheadBytes+s.bytes) - s.memory
	s.memory += growth
	t.byOwner[s.owner].memory += growth
	t.memory += growth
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
