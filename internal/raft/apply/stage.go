package apply

import (
	"encoding/binary"
	"fmt"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/replica"
	"github.com/connectraft/connect/internal/system/codec"
	"github.com/connectraft/connect/statemachine"
)

// Position is the point in the log that a state has reached.
type Position struct {
	Index, Term uint64
	Clock       int64         // replicated time, ns since 1970
	Members     *pb.ConfState // the voters and learners; not to be changed
}

// Stage is the state of one replica as of one index. It is not safe for concurrent use. After an error of Entry or Restore its
// state is undefined, until a Restore succeeds.
type Stage struct {
	machine    statemachine.Machine
	at         Position // Members is in the membership
	membership *Membership
	sessions   *sessions
	catalog    catalog
	durable    statemachine.Durable // nil = the state is in memory
	committed  committed
	pending    int // commands since the last commit
}

// New makes a stage around an empty state machine. The caller calls Begin or Restore next.
func New(machine statemachine.Machine) *Stage {
	s := &Stage{machine: machine, durable: statemachine.DurableOf(machine), sessions: newSessions()}
	return s.emptyAt(Position{})
}

// with returns an empty stage at a position, around the same state machine.
func (s *Stage) emptyAt(at Position) *Stage {
	next := &Stage{machine: s.machine, durable: s.durable, at: at, membership: &Membership{}, sessions: newSessions()}
	next.sessions.limits = s.sessions.limits
	if s.durable != nil {
		next.sessions.changed = map[uint64]struct{}{}
	}
	return next
}

// Init sets the initial state of a group that has applied nothing. The log of a new group begins as if after a snapshot,
// whose position and members these are.
func (s *Stage) Init(at Position, members []Member) {
	*s = *s.emptyAt(at)
	s.membership = (&Membership{}).with(at.Index, at.Members, members)
}

// Position returns the position of the last entry applied.
func (s *Stage) Position() Position {
	at := s.at
	at.Members = s.membership.State
	return at
}

// Index returns the index of the last entry applied.
func (s *Stage) Index() uint64 { return s.at.Index }

// Running returns the name of the command in which Entry has panicked, "" if the state machine does not tell.
func (s *Stage) Running() string {
	if m, ok := Innermost(s.machine).(interface{ Running() string }); ok {
		return m.Running()
	}
	return ""
}

// Innermost returns the machine inside all wrappers that have an Unwrap method.
func Innermost(machine statemachine.Machine) statemachine.Machine {
	for {
		outer, ok := machine.(interface{ Unwrap() statemachine.Machine })
		if !ok {
			return machine
		}
		machine = outer.Unwrap()
	}
}

// Membership returns the members as of the last entry applied. The result is immutable.
func (s *Stage) Membership() *Membership { return s.membership }

// ApplyEntry applies the next entry. members is the configuration after an entry that changes it; it is nil for other entries and
// for a refused change. An error means that this replica cannot go on.
//
// done, unless nil, is called for each command of the entry in order, with i counting from 0. It gets the response, which it may
// keep, or one of the rejections of this package.
func (s *Stage) ApplyEntry(e *pb.Entry, members *pb.ConfState,
	done func(i int, response []byte, rejection error)) error {
	index := e.GetIndex()
	if index != s.at.Index+1 {
		return fmt.Errorf("apply: entry %d does not follow entry %d", index, s.at.Index)
	}
	s.at.Index, s.at.Term = index, e.GetTerm()
	var err error
	switch {
	case e.GetType() != pb.EntryNormal:
		err = s.applyConfChange(e, members)
	case len(e.GetData()) > 0:
		err = s.applyCommands(e.GetData(), done)
	}
	if err != nil {
		return fmt.Errorf("apply: entry %d: %w", index, err)
	}
	return nil
}

// change applies a change of the configuration. If members is nil, every replica has refused the change: it advances the
// version and changes no member.
func (s *Stage) applyConfChange(e *pb.Entry, members *pb.ConfState) error {
	if members == nil {
		s.membership = s.membership.with(e.GetIndex(), s.membership.State, nil)
		return nil
	}
	changed, err := changedMembers(e)
	if err != nil {
		return err
	}
	s.membership = s.membership.with(e.GetIndex(), members, changed)
	return nil
}

func (s *Stage) applyCommands(data []byte, done func(int, []byte, error)) error {
	entry, err := replica.Unpack(data)
	if err != nil {
		return err
	}
	// Replicated time never goes back. That is the only rule about time that all replicas share, and old logs rely on it. The
	// leader decides the rest before it proposes: see package clocks.
	s.at.Clock = max(s.at.Clock, entry.Clock)
	s.sessions.expire(s.at.Clock)
	s.pending += int(entry.Commands)
	meta := statemachine.Meta{Index: s.at.Index, Time: time.Unix(0, s.at.Clock).UTC()}
	for i := range entry.Commands {
		c, err := entry.Next()
		if err != nil {
			return err
		}
		var response []byte
		var rejection error
		switch {
		case c.Session != 0:
			response, rejection, err = s.applySessionCommand(meta, &c, done != nil)
		case c.System:
			response, err = s.applySystemCommand(c.Data)
		default:
			response, err = s.machine.Apply(meta, c.Data)
		}
		if err != nil {
			return fmt.Errorf("state machine: %w", err)
		}
		if done != nil {
			done(i, response, rejection)
		}
	}
	return nil
}

// once applies a command of a session unless it was applied before. For a repeated command it returns a copy of the first
// response if asked is true.
func (s *Stage) applySessionCommand(meta statemachine.Meta, c *replica.Command, asked bool) (response []byte,
	rejection, err error) {
	session, known, rejection := s.sessions.admit(c, s.at.Clock)
	if session == nil {
		if asked && rejection == nil {
			response = append([]byte{}, known...)
		}
		return response, rejection, nil
	}
	if response, err = s.machine.Apply(meta, c.Data); err != nil {
		return nil, nil, err
	}
	s.sessions.storeResponse(session, c.Sequence, response)
	return response, nil, nil
}

// The first byte of a system command tells its kind. The numbers are part of the log's format.
const (
	systemOpenSession  = 1 // nothing follows; answered with the id (uvarint)
	systemCloseSession = 2 // the id follows (uvarint)
	systemCatalog      = 3 // a command of the catalog follows
	systemOpenExtra    = 4 // as systemOpenSession, with a higher limit; the releases up to 5b328008 do not know it
)

func (s *Stage) applySystemCommand(data []byte) (response []byte, err error) {
	if len(data) == 0 {
		return nil, fmt.Errorf("%w: an empty command of the system", ErrMalformed)
	}
	d := codec.NewReader(data[1:])
	switch data[0] {
	case systemOpenSession:
		return binary.AppendUvarint(nil, s.sessions.open(s.at.Clock, s.sessions.limits.sessions)), checkEnd(&d, "open session")
	case systemOpenExtra:
		return binary.AppendUvarint(nil, s.sessions.open(s.at.Clock, s.sessions.limits.extended)), checkEnd(&d, "open session")
	case systemCloseSession:
		s.sessions.close(d.Uvarint())
		return nil, checkEnd(&d, "close session")
	case systemCatalog:
		return s.catalog.apply(data[1:], s.at.Index, s.membership.State)
	}
	return nil, fmt.Errorf("%w: command %d of the system: another version has written it",
		ErrMalformed, data[0])
}

// OpenSession returns the system command that opens a session.
func OpenSession() []byte { return []byte{systemOpenSession} }

// OpenExtraSession is OpenSession for a group that needs more than SessionsKept sessions. The limit belongs to the command and
// not to the state, so snapshots keep their format: every release reads a table of any size, and applies OpenSession to it in
// the same way. A release that does not know this command stops the group at its entry.
func OpenExtraSession() []byte { return []byte{systemOpenExtra} }

// Sessions returns the number of sessions, and how many of them were used in the last two minutes.
func (s *Stage) Sessions() (all, active int) { return s.sessions.count(s.at.Clock) }

// ParseSession reads the response to OpenSession and OpenExtraSession.
func ParseSession(response []byte) (id uint64, err error) {
	d := codec.NewReader(response)
	id = d.Uvarint()
	return id, checkEnd(&d, "response to open session")
}

// CloseSession returns the system command that closes a session.
func CloseSession(id uint64) []byte {
	return binary.AppendUvarint([]byte{systemCloseSession}, id)
}

// Query responses a read from the present state.
func (s *Stage) Query(query []byte) ([]byte, error) { return s.machine.Query(query) }
