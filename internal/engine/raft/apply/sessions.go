package apply

import (
	"container/list"
	"encoding/binary"
	"slices"

	"github.com/connectraft/connect/internal/engine/idempotency"
	"github.com/connectraft/connect/internal/engine/raft/replica"
	"github.com/connectraft/connect/internal/system/codec"
	"github.com/connectraft/connect/internal/system/sequences"
)

// limits bounds the session table. The limits determine which commands are applied, so they must be identical on
// every replica and are not configurable. From rollout.Format06 on, idle sessions are evicted before those named below.
type limits struct {
	// sessions and extended are the table sizes at which OpenSession and OpenExtraSession, respectively, evict the
	// least recently used session of the user who has the most sessions.
	sessions, extended int
	// idle is the replicated time, in nanoseconds, after which an unused session expires.
	idle int64
	// window is the maximum distance between a new sequence number and the last acknowledged one.
	window int
	// sessionBytes limits the cached responses of one session. At the limit, new commands are rejected.
	sessionBytes int
	// bytes limits the cached responses of all sessions. Above the limit, the user whose sessions take the most memory loses the
	// least recently used one.
	bytes int
}

const hour = 3600e9

// SessionsKept is the table size at which OpenSession starts to evict sessions.
const SessionsKept = 4096

// activeTime is how long a session counts as active after its last use, in nanoseconds of replicated time. It is
// twice as long as package client reuses an idle session. It is part of the log format.
const activeTime = 120e9

func defaultLimits() limits {
	return limits{sessions: SessionsKept, extended: 1 << 16, idle: hour, window: sequences.WindowSize, sessionBytes: 1 << 20,
		bytes: 64 << 20}
}

// sessions is the LRU table of client sessions that deduplicates retried commands (Raft thesis, section 6.3).
//
// Invariant: at a given log index the table is identical on every replica, so all replicas expire the same sessions.
type sessions struct {
	limits limits
	// next is the ID of the next session. IDs are never reused unless log entries are lost.
	next uint64
	byID map[uint64]*session
	// byOwner has an element for each user who has a session.
	byOwner map[idempotency.User]*ownedSessions
	// byCount and byMemory rank the elements of byOwner, the heaviest user first.
	byCount, byMemory ranking[*ownedSessions]
	// evictsIdleFirst is set from rollout.Format06 on.
	evictsIdleFirst bool
	// memory is the sum of session.memory, and activeMemory is the part of the active sessions.
	memory, activeMemory int64
	// oldest and newest are the least and most recently used sessions.
	oldest, newest *session
	// bytes is the total size of the cached responses.
	bytes int
	// uses is incremented whenever a session becomes the most recently used one.
	uses uint64
	// changed holds the IDs and owners of the sessions modified since the on-disk state machine last committed. It is nil
	// if the state is in memory.
	changed map[uint64]idempotency.User
	// active counts the sessions from oldestActive to newest; see count.
	active       int
	oldestActive *session
}

// session caches the responses to the commands that one client may still retry.
type session struct {
	id uint64
	// owner is the only user who can use or close the session. If it is 0, every user can.
	owner idempotency.User
	// element is the session's place in the ownedSessions of its owner.
	element *list.Element
	// memory is the approximate size of the session in bytes, as of the last call of updateMemory.
	memory int64
	// used is the replicated time of the last command, in nanoseconds.
	used int64
	// acked is the sequence number up to which the client no longer needs responses.
	acked uint64
	// responses[i] is the response for sequence number acked+1+i, or nil if that command has not been applied.
	responses [][]byte
	bytes     int
	// use is the value of sessions.uses at the last use. It preserves the LRU order on disk.
	use          uint64
	isActive     bool
	older, newer *session
}

func (s *session) isIdle(clock int64) bool { return clock-s.used > activeTime }

func newSessions() *sessions {
	t := &sessions{limits: defaultLimits(), next: 1, byID: map[uint64]*session{}, byOwner: map[idempotency.User]*ownedSessions{}}
	t.byCount, t.byMemory = newOwnerRankings()
	return t
}

// open creates a session and returns its id. It evicts a session if the table has limit sessions or more.
func (t *sessions) open(clock int64, limit int, owner idempotency.User) uint64 {
	if owner != 0 { // a session with an owner has always had the higher limit
		limit = t.limits.extended
	}
	if len(t.byID) >= limit {
		t.remove(t.victim(&t.byCount, clock))
	}
	s := &session{id: t.next, owner: owner, used: clock}
	t.next++
	t.add(s)
	return s.id
}

// add inserts a session as the most recently used one.
func (t *sessions) add(s *session) {
	t.byID[s.id] = s
	t.bytes += s.bytes
	t.addToOwner(s)
	t.link(s)
}

func (t *sessions) link(s *session) {
	t.uses++
	s.use = t.uses
	t.markChanged(s)
	s.older, s.newer = t.newest, nil
	if t.newest == nil {
		t.oldest = s
	} else {
		t.newest.newer = s
	}
	t.newest = s
	s.isActive = true
	t.active++
	t.activeMemory += s.memory
	if t.oldestActive == nil {
		t.oldestActive = s
	}
}

func (t *sessions) deactivate(s *session) {
	if !s.isActive {
		return
	}
	s.isActive = false
	t.active--
	t.activeMemory -= s.memory
	if t.oldestActive == s {
		t.oldestActive = s.newer
	}
}

// count returns the number of sessions, and how many of them were used within activeTime. It takes amortized constant time.
func (t *sessions) count(clock int64) (all, active int) {
	for t.oldestActive != nil && t.oldestActive.isIdle(clock) {
		t.deactivate(t.oldestActive)
	}
	return len(t.byID), t.active
}

// markChanged records that the session must be written with the next on-disk transaction.
func (t *sessions) markChanged(s *session) {
	if t.changed != nil {
		t.changed[s.id] = s.owner
	}
}

func (t *sessions) unlink(s *session) {
	t.deactivate(s)
	if s.older == nil {
		t.oldest = s.newer
	} else {
		s.older.newer = s.newer
	}
	if s.newer == nil {
		t.newest = s.older
	} else {
		s.newer.older = s.older
	}
}

func (t *sessions) remove(s *session) {
	t.unlink(s)
	t.markChanged(s)
	t.removeFromOwner(s)
	delete(t.byID, s.id)
	t.bytes -= s.bytes
}

func (t *sessions) close(id uint64, user idempotency.User) {
	if s := t.find(id, user); s != nil {
		t.remove(s)
	}
}

// expire removes the sessions that have been idle for longer than the limit.
func (t *sessions) expire(clock int64) {
	for t.oldest != nil && clock-t.oldest.used > t.limits.idle {
		t.remove(t.oldest)
	}
}

// deduplicate checks a command against its session. For a new command it returns the session; the caller then applies the
// command and calls storeResponse. For a duplicate it returns a nil session and the cached response.
func (t *sessions) deduplicate(c *replica.Command, clock int64) (s *session, response []byte, err error) {
	s = t.find(c.Session, userOf(c))
	if s == nil {
		return nil, nil, ErrSessionExpired
	}
	s.used = clock
	t.markChanged(s)
	if t.newest != s || !s.isActive {
		t.unlink(s)
		t.link(s)
		t.byOwner[s.owner].lru.MoveToBack(s.element)
	}
	t.acknowledge(s, c.Acked)
	if c.Sequence <= s.acked {
		return nil, nil, ErrSequenceTooOld
	}
	offset := c.Sequence - s.acked - 1
	if offset < uint64(len(s.responses)) && s.responses[offset] != nil {
		return nil, s.responses[offset], nil
	}
	// Always admit sequence number acked+1, because the client needs that response before it can acknowledge more.
	isCacheFull := offset > 0 && s.bytes >= t.limits.sessionBytes
	if offset >= uint64(t.limits.window) || isCacheFull {
		return nil, nil, ErrSessionFull
	}
	return s, nil, nil
}

// acknowledge discards the cached responses up to sequence number acked.
func (t *sessions) acknowledge(s *session, acked uint64) {
	if acked <= s.acked {
		return
	}
	n := min(acked-s.acked, uint64(len(s.responses)))
	for i, response := range s.responses[:n] {
		s.bytes -= len(response)
		t.bytes -= len(response)
		s.responses[i] = nil
	}
	s.responses = s.responses[n:]
	if len(s.responses) == 0 {
		s.responses = nil
	}
	s.acked = acked
	t.updateMemory(s)
}

// storeResponse caches a copy of the response to an admitted command.
func (t *sessions) storeResponse(s *session, sequence uint64, response []byte) {
	i := int(sequence - s.acked - 1)
	for len(s.responses) <= i {
		s.responses = append(s.responses, nil)
	}
	s.responses[i] = append([]byte{}, response...)
	s.bytes += len(response)
	t.bytes += len(response)
	t.updateMemory(s)
	for t.bytes > t.limits.bytes {
		victim := t.victim(&t.byMemory, s.used)
		if victim == s {
			break
		}
		t.remove(victim)
	}
}

// appendHead appends the session table header: the next session ID and the number of sessions.
func (t *sessions) appendHead(dst []byte, count uint64) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(dst, t.next), count)
}

func (t *sessions) parseHead(src []byte) (count uint64, err error) {
	d := codec.NewReader(src)
	t.next, count = d.Uvarint(), d.Uvarint()
	return count, checkEnd(&d, "session table header")
}

// appendTo encodes the session's ID, time of last use, acknowledged sequence number and cached responses. Each
// response is prefixed with its length plus one. A prefix of 0 marks a command that has not been applied.
func (s *session) appendTo(dst []byte) []byte {
	dst = binary.AppendUvarint(dst, s.id)
	dst = binary.AppendUvarint(dst, uint64(s.used))
	dst = binary.AppendUvarint(dst, s.acked)
	for _, response := range s.responses {
		if response == nil {
			dst = append(dst, 0)
			continue
		}
		dst = append(binary.AppendUvarint(dst, uint64(len(response))+1), response...)
	}
	return dst
}

func parseSession(src []byte) (*session, error) {
	d := codec.NewReader(src)
	s := &session{id: d.Uvarint(), used: int64(d.Uvarint()), acked: d.Uvarint()}
	for len(d.Rest()) > 0 {
		n := d.Uvarint()
		if n == 0 {
			s.responses = append(s.responses, nil)
			continue
		}
		response := append([]byte{}, d.Take(n-1)...)
		s.responses = append(s.responses, response)
		s.bytes += len(response)
	}
	s.responses = slices.Clip(s.responses)
	return s, checkEnd(&d, "session")
}
