package apply

import (
	"encoding/binary"
	"slices"

	"github.com/connectraft/connect/internal/raft/replica"
	"github.com/connectraft/connect/internal/system/codec"
)

// limits bound the sessions of a group. They decide which commands are applied, so they are the
// same on every replica: constants, not options.
type limits struct {
	sessions     int   // from this many sessions on, OpenSession evicts the least recently used one
	extended     int   // the same for OpenExtraSession
	idle         int64 // ns of replicated time after which an unused session expires
	window       int   // how far a sequence may be beyond the acknowledged one
	sessionBytes int   // responses kept for a session: a new sequence is refused beyond this
	bytes        int   // responses kept for all sessions: beyond this the least recently used session is evicted
}

const hour = 3600e9

// SessionsKept is the number of sessions from which on OpenSession evicts one.
const SessionsKept = 4096

// activeTime is for how long after its last use a session counts as active, in ns of replicated time. It is twice the time
// for which package client relies on an unused session. It decides nothing that is replicated.
const activeTime = 120e9

// SessionWindow is how far a sequence may be beyond the acknowledged one of its session.
const SessionWindow = 1024

func defaultLimits() limits {
	return limits{sessions: SessionsKept, extended: 1 << 16, idle: hour, window: SessionWindow, sessionBytes: 1 << 20,
		bytes: 64 << 20}
}

// sessions is the table that makes commands apply exactly once. At each entry of the log it is the same on every replica, so
// all replicas expire the same sessions.
type sessions struct {
	limits limits
	next   uint64 // the id of the next session; no id is used twice, unless entries are lost
	byID   map[uint64]*session
	// oldest is the least recently used session, newest the most recently used one.
	oldest, newest *session
	bytes          int                 // responses kept
	uses           uint64              // counts the uses of all sessions
	changed        map[uint64]struct{} // ids of the sessions changed since the last commit; nil = the state is in memory
	// active counts the sessions from oldestActive to newest; see count.
	active       int
	oldestActive *session
}

// session holds the responses that one client may still ask for.
type session struct {
	id    uint64
	used  int64  // replicated time of its last command, ns
	acked uint64 // the client no longer asks for responses up to this sequence
	// responses has the responses from sequence acked+1 on; nil stands for a sequence that was not applied.
	responses    [][]byte
	bytes        int
	use          uint64 // the value of sessions.uses at its last use; it orders the sessions on disk
	isActive     bool
	older, newer *session
}

func newSessions() *sessions {
	return &sessions{limits: defaultLimits(), next: 1, byID: map[uint64]*session{}}
}

// open creates a session and returns its id. It evicts the least recently used session if the table has limit sessions or more.
func (t *sessions) open(clock int64, limit int) uint64 {
	if len(t.byID) >= limit {
		t.remove(t.oldest)
	}
	s := &session{id: t.next, used: clock}
	t.next++
	t.add(s)
	return s.id
}

// add inserts a session as the most recently used one.
func (t *sessions) add(s *session) {
	t.byID[s.id] = s
	t.bytes += s.bytes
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
	if t.active++; t.oldestActive == nil {
		t.oldestActive = s
	}
}

func (t *sessions) deactivate(s *session) {
	if !s.isActive {
		return
	}
	s.isActive = false
	if t.active--; t.oldestActive == s {
		t.oldestActive = s.newer
	}
}

// count returns the number of sessions, and how many of them were used within activeTime. It takes amortized constant time.
func (t *sessions) count(clock int64) (all, active int) {
	for t.oldestActive != nil && clock-t.oldestActive.used > activeTime {
		t.deactivate(t.oldestActive)
	}
	return len(t.byID), t.active
}

// note marks a session as changed since the last commit.
func (t *sessions) markChanged(s *session) {
	if t.changed != nil {
		t.changed[s.id] = struct{}{}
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
	delete(t.byID, s.id)
	t.bytes -= s.bytes
}

func (t *sessions) close(id uint64) {
	if s := t.byID[id]; s != nil {
		t.remove(s)
	}
}

// expire removes the sessions that were not used for too long. It costs a comparison when there
// are none.
func (t *sessions) expire(clock int64) {
	for t.oldest != nil && clock-t.oldest.used > t.limits.idle {
		t.remove(t.oldest)
	}
}

// admit decides about a command of a session. For a new command it returns the session: the caller applies the command and
// passes the response to keep. For a repeated command it returns the first response.
func (t *sessions) admit(c *replica.Command, clock int64) (s *session, response []byte, err error) {
	if s = t.byID[c.Session]; s == nil {
		return nil, nil, ErrSessionExpired
	}
	s.used = clock
	t.markChanged(s)
	if t.newest != s || !s.isActive {
		t.unlink(s)
		t.link(s)
	}
	t.acknowledge(s, c.Acked)
	if c.Sequence <= s.acked {
		return nil, nil, ErrSequenceTooOld
	}
	offset := c.Sequence - s.acked - 1
	if offset < uint64(len(s.responses)) && s.responses[offset] != nil {
		return nil, s.responses[offset], nil
	}
	// The sequence after the acknowledged one is always admitted: the client needs its response to acknowledge more.
	if offset >= uint64(t.limits.window) || offset > 0 && s.bytes >= t.limits.sessionBytes {
		return nil, nil, ErrSessionFull
	}
	return s, nil, nil
}

// acknowledge forgets the responses up to a sequence.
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
	if s.responses = s.responses[n:]; len(s.responses) == 0 {
		s.responses = nil
	}
	s.acked = acked
}

// keep stores a copy of the response to a sequence that admit has admitted.
func (t *sessions) storeResponse(s *session, sequence uint64, response []byte) {
	i := int(sequence - s.acked - 1)
	for len(s.responses) <= i {
		s.responses = append(s.responses, nil)
	}
	s.responses[i] = append([]byte{}, response...)
	s.bytes += len(response)
	t.bytes += len(response)
	for t.bytes > t.limits.bytes && t.oldest != s {
		t.remove(t.oldest)
	}
}

// appendHead appends the id of the next session, and how many sessions follow.
func (t *sessions) appendHead(dst []byte, count uint64) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(dst, t.next), count)
}

func (t *sessions) parseHead(src []byte) (count uint64, err error) {
	d := codec.NewReader(src)
	t.next, count = d.Uvarint(), d.Uvarint()
	return count, checkEnd(&d, "head of the sessions")
}

// appendTo appends the encoding of a session: id, time of its last use, acknowledged sequence, and
// the responses after it, each as its length plus one and its bytes; 0 is a sequence not applied.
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
