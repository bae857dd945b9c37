package apply

import (
	"encoding/binary"
	"fmt"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/internal/engine/idempotency"
	"github.com/connectraft/connect/internal/engine/raft/replica"
	"github.com/connectraft/connect/internal/engine/rollout"
	"github.com/connectraft/connect/internal/system/codec"
)

// Position identifies the last entry applied to a state.
type Position struct {
	Index, Term uint64
	// Clock is the replicated time, in Unix nanoseconds.
	Clock int64
	// Members is the Raft configuration at Index. It must not be modified.
	Members *pb.ConfState
}

// State holds the replicated state of one replica: the user's state machine, the membership, the client sessions
// and the group catalog. It is not safe for concurrent use.
//
// Invariants:
//
//   - Entries are applied in index order, without gaps.
//   - Between calls, all parts of the state reflect the same log index.
//   - The state depends only on the applied entries, so all replicas have the same state at the same index.
//
// If ApplyEntry or Restore fails, the state is undefined until a Restore succeeds.
type State struct {
	machine contract.Machine
	group   uint64
	// supported holds the service versions that machine implements.
	supported    contract.Versions
	afterCommand func()
	// checker is nil unless package server runs the machine.
	checker contract.ReplayChecker

	// at is the position of the last applied entry. at.Members is not kept up to date; use membership.ConfState.
	at         Position
	membership *Membership
	sessions   *sessions
	keys       *keyTables
	catalog    catalog
	version    serviceVersion
	// rules holds the rules of the active version; see contract.Versioned. Those of version 1 are not in the log, so package typecheck checks
	// them while there is no snapshot.
	rules string
	// usesEnvelopes is set once a command with a replica.Envelope has been applied.
	usesEnvelopes bool
	// format is the recorded format level. It is 0 below rollout.Format06.
	format rollout.Format
	// resumed is the result of Resumed.
	resumed string

	// durable is the on-disk state machine, or nil if the state is in memory.
	durable contract.Durable
	// committed describes the last transaction committed to the on-disk state machine.
	committed committed
	// pending counts the commands applied since that transaction.
	pending int
}

// New is NewForGroup for tools and tests. The State belongs to group 1 and accepts every service version.
func New(machine contract.Machine) *State {
	return NewForGroup(machine, FirstGroup, contract.Versions{Oldest: 1, Newest: contract.VersionMax})
}

// NewForGroup creates a State for an empty state machine. The caller must call Init or Restore next.
func NewForGroup(machine contract.Machine, group uint64, supported contract.Versions) *State {
	s := &State{machine: machine, group: group, supported: supported, sessions: newSessions()}
	s.durable = contract.As[contract.Durable](machine)
	return s.emptyAt(Position{})
}

// emptyAt returns an empty State at the given position that takes over the state machine.
func (s *State) emptyAt(at Position) *State {
	s.setMachineFormat(rollout.Format06) // until an entry or stored data raises it
	next := &State{machine: s.machine, durable: s.durable, at: at, membership: &Membership{}, sessions: newSessions()}
	next.group, next.supported, next.afterCommand = s.group, s.supported, s.afterCommand
	next.checker = contract.As[contract.ReplayChecker](s.machine)
	next.version, next.committed.version = impliedVersion, impliedVersion
	next.keys = newKeyTables()
	next.sessions.limits = s.sessions.limits
	if s.durable != nil {
		next.sessions.changed = map[uint64]idempotency.User{}
		next.keys.changed = map[idempotency.User]*keyTable{}
	}
	return next
}

// Init sets the initial position and members of a newly bootstrapped group. The group's log starts after that
// position, as it would after a snapshot.
func (s *State) Init(at Position, members []Member) {
	*s = *s.emptyAt(at)
	s.version.isInitial = true
	if m := s.versioned(); m != nil {
		s.rules = m.Rules(1)
	}
	s.membership = (&Membership{}).with(at.Index, at.Members, members)
}

// Position returns the position of the last entry applied.
func (s *State) Position() Position {
	at := s.at
	at.Members = s.membership.ConfState
	return at
}

// Index returns the index of the last entry applied.
func (s *State) Index() uint64 { return s.at.Index }

// Running returns the name of the command that caused ApplyEntry to panic, or "" if the state machine does not
// report it.
func (s *State) Running() string {
	if m := contract.As[contract.RunningReporter](s.machine); m != nil {
		return m.Running()
	}
	return ""
}

// AfterEachCommand sets a function that ApplyEntry calls after each command.
func (s *State) AfterEachCommand(f func()) { s.afterCommand = f }

// Membership returns the members as of the last entry applied. The result is immutable.
func (s *State) Membership() *Membership { return s.membership }

// ApplyEntry applies the next committed entry. For an accepted configuration change, members is the resulting
// configuration; otherwise it is nil. An error is fatal to this replica.
//
// If done is not nil, it is called in order for each command in the entry, with the command's zero-based position.
// It receives either the response, which it may retain, or a rejection such as ErrSessionExpired.
func (s *State) ApplyEntry(e *pb.Entry, members *pb.ConfState,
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
	if err == nil && s.checker != nil {
		err = s.checker.AfterEntry(index, s.at.Clock)
	}
	if err != nil {
		return fmt.Errorf("apply: entry %d: %w", index, err)
	}
	return nil
}

// CheckEnd returns the result of contract.ReplayChecker.CheckEnd, or 0 if the machine has no such check.
func (s *State) CheckEnd() uint64 {
	if s.checker == nil {
		return 0
	}
	return s.checker.CheckEnd()
}

// applyConfChange applies a configuration change. members is nil if the change was rejected, which all replicas
// decide identically. A rejected change only advances the membership version.
func (s *State) applyConfChange(e *pb.Entry, members *pb.ConfState) error {
	if members == nil {
		s.membership = s.membership.with(e.GetIndex(), s.membership.ConfState, nil)
		return nil
	}
	changed, err := changedMembers(e)
	if err != nil {
		return err
	}
	s.membership = s.membership.with(e.GetIndex(), members, changed)
	s.catalog.forgetFormerMembers(members)
	return nil
}

// applyCommands decodes a normal entry and applies its commands in order.
func (s *State) applyCommands(data []byte, done func(int, []byte, error)) error {
	entry, err := replica.Unpack(data)
	if err != nil {
		return err
	}
	_, _, isShardingFinal := s.Sharding()
	// Replicated time never decreases. This rule must not change, or existing logs would replay differently. The leader
	// handles clock skew before it proposes an entry; see package clocks.
	if s.at.Clock != 0 || !OnlyActivatesFormat(entry) {
		s.at.Clock = max(s.at.Clock, entry.Clock)
	}
	s.sessions.expire(s.at.Clock)
	s.keys.expire(s.at.Clock)
	s.pending += int(entry.Commands)
	meta := contract.Meta{Index: s.at.Index, Time: time.Unix(0, s.at.Clock).UTC(), Group: s.group}
	for i := range entry.Commands {
		c, err := entry.Next()
		if err != nil {
			return err
		}
		if s.version.isInitial && !c.System {
			s.version.isInitial = false
			if err := s.checkVersion(); err != nil {
				return err
			}
		}
		meta.Version = s.version.active // the previous command may have been an activation
		var response []byte
		var rejection error
		switch {
		case c.Session != 0:
			response, rejection, err = s.applySessionCommand(meta, &c, done != nil)
		case c.Key != nil:
			response, rejection, err = s.applyKeyedCommand(meta, &c)
		case c.System && isShardBootstrap(c.Data) && (isShardingFinal || i > 0):
			response = []byte{catalogExists} // only the group's first command can bootstrap shards
		case c.System:
			response, err = s.applySystemCommand(meta, c.Data, userOf(&c))
		default:
			response, err = s.machine.Apply(meta, c.Data)
		}
		if err != nil {
			return fmt.Errorf("state machine: %w", err)
		}
		if c.Envelope != nil {
			s.applyEnvelope(c.Envelope)
		}
		if s.afterCommand != nil {
			s.afterCommand()
		}
		if done != nil {
			done(i, response, rejection)
		}
	}
	if s.format >= rollout.Format06 {
		s.keys.dropEmpty()
	}
	return nil
}

// applySessionCommand applies a command at most once per session and sequence number. For a duplicate, it returns a
// copy of the cached response if needsResponse is set.
func (s *State) applySessionCommand(meta contract.Meta, c *replica.Command,
	needsResponse bool) (response []byte, rejection, err error) {
	session, cached, rejection := s.sessions.deduplicate(c, s.at.Clock)
	if session == nil { // the command is a duplicate or was rejected
		if needsResponse && rejection == nil {
			response = append([]byte{}, cached...)
		}
		return response, rejection, nil
	}
	if response, err = s.machine.Apply(meta, c.Data); err != nil {
		return nil, nil, err
	}
	s.sessions.storeResponse(session, c.Sequence, response)
	return response, nil, nil
}

// The first byte of a system command is its type. These values are part of the log format.
const (
	systemOpenSession  = 1 // has no payload; the response is the session ID (uvarint)
	systemCloseSession = 2 // the payload is the session ID (uvarint)
	systemCatalog      = 3 // the payload is a catalog command
	systemOpenExtra    = 4 // like systemOpenSession, with a higher session limit
	systemActivate     = 5 // the payload is a service version (uvarint) and its rules
	// Type 6 is a keyed write, and types 7, 9 and 10 are a replica.Envelope. The entry decoder unwraps them.
	systemFormat   = 8  // the payload is a format level (uvarint)
	systemResume   = 11 // the payload is a generation
	systemFormat15 = 12 // the payload is a generation
)

// applySystemCommand applies an internal command, which changes the session table, the group catalog, the service version, the
// format level or the resumed generation.
func (s *State) applySystemCommand(meta contract.Meta, data []byte, user idempotency.User) (response []byte, err error) {
	if len(data) == 0 {
		return nil, fmt.Errorf("%w: empty system command", ErrMalformed)
	}
	d := codec.NewReader(data[1:])
	switch data[0] {
	case systemOpenSession:
		return binary.AppendUvarint(nil, s.sessions.open(s.at.Clock, s.sessions.limits.sessions, user)), checkEnd(&d, "open session")
	case systemOpenExtra:
		return binary.AppendUvarint(nil, s.sessions.open(s.at.Clock, s.sessions.limits.extended, user)), checkEnd(&d, "open session")
	case systemCloseSession:
		s.sessions.close(d.Uvarint(), user)
		return nil, checkEnd(&d, "close session")
	case systemActivate:
		return nil, s.activate(meta, &d)
	case systemFormat:
		return nil, s.readFormat(data[1:])
	case systemFormat15:
		s.activateFormat15(string(data[1:]))
		return nil, nil
	case systemResume:
		s.resumed = string(data[1:])
		return nil, nil
	case systemCatalog:
		return s.catalog.apply(data[1:], s.at.Index, s.membership.ConfState)
	}
	return nil, fmt.Errorf("%w: unknown system command %d: written by a different version of Connect", ErrMalformed, data[0])
}

// OpenSession returns the system command that opens a session.
func OpenSession() []byte { return []byte{systemOpenSession} }

// OpenExtraSession is like OpenSession, with a limit above SessionsKept. A leader logs it in place of
// OpenSession, whose limit stays in effect for the logs that have that command.
func OpenExtraSession() []byte { return []byte{systemOpenExtra} }

// Sessions returns the number of sessions, and how many of them were used in the last two minutes.
func (s *State) Sessions() (all, active int) { return s.sessions.count(s.at.Clock) }

// ParseSession reads the response to OpenSession and OpenExtraSession.
func ParseSession(response []byte) (id uint64, err error) {
	d := codec.NewReader(response)
	id = d.Uvarint()
	return id, checkEnd(&d, "open session response")
}

// CloseSession returns the system command that closes a session.
func CloseSession(id uint64) []byte {
	return binary.AppendUvarint([]byte{systemCloseSession}, id)
}

// Query serves a read from the current state, or looks up an idempotency key.
func (s *State) Query(query []byte) ([]byte, error) {
	id, canonical, isLookup := idempotency.ParseLookup(query)
	switch {
	case !isLookup:
		return s.machine.Query(query)
	case s.keys.find(0, id, canonical) == nil: // the hashes include the user
		return []byte(idempotency.NotStored), nil
	}
	return []byte{}, nil
}
