package apply

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/connectraft/connect/internal/system/codec"
	"github.com/connectraft/connect/statemachine"
)

// A machine with its state on disk keeps these records of ours too, in the same commits. A commit has only those that have
// changed:
//
//	"at":            u8 format = 1 │ uvarint index │ uvarint term │ uvarint clock │ uvarint id of the next session
//	"members":       uvarint length │ raft's ConfState, as protobuf │ membership, as in a snapshot
//	"catalog":       as in a snapshot
//	"session" u64:   uvarint use │ session, as in a snapshot; the id is big endian, and use grows with each use of any session
const durableFormat = 1

var (
	positionKey = []byte("at")
	membersKey  = []byte("members")
	catalogKey  = []byte("catalog")
	sessionKeys = []byte("session")
)

// committed is what the last commit of a stage had, as far as it need not be written again.
type committed struct {
	membership *Membership
	catalog    *Catalog
}

// IsDurable reports whether the machine keeps its state on disk.
func (s *Stage) IsDurable() bool { return s.durable != nil }

// Open has the machine open the state in a directory, and takes what was committed with it. It reports false when there is
// none: Begin or Restore come next, as for a state in memory. Records that cannot be read are [statemachine.ErrDamaged], but not
// those of another version: the state has to be there when the node goes back to that.
func (s *Stage) Open(dir string) (found bool, err error) {
	records, err := s.durable.Open(dir)
	if err != nil || len(records) == 0 {
		return false, err
	}
	opened := s.with(Position{})
	if err := opened.readRecords(records); errors.Is(err, errOtherVersion) {
		return false, fmt.Errorf("the state in %s: %w", dir, err)
	} else if err != nil {
		return false, fmt.Errorf("%w: the records in %s: %w", statemachine.ErrDamaged, dir, err)
	}
	*s = *opened
	return true, nil
}

// Commit makes the state durable, as of the last entry applied. After an error the state means nothing any more.
func (s *Stage) Commit() error {
	if err := s.durable.Commit(s.records()); err != nil {
		return fmt.Errorf("apply: commit the state at index %d: %w", s.at.Index, err)
	}
	s.committed = committed{s.membership, s.catalog.get()}
	clear(s.sessions.changed)
	s.pending = 0
	return nil
}

// Uncommitted returns how many commands were applied since the last commit.
func (s *Stage) Uncommitted() int { return s.pending }

// View returns what answers one read, from the state as of the last commit, beside the stage.
func (s *Stage) View() (query func([]byte) ([]byte, error)) { return s.durable.View() }

// IsQuick reports whether Query may answer a read of a state on disk in the place of View.
func (s *Stage) IsQuick(query []byte) bool {
	q, ok := s.durable.(statemachine.Quicker)
	return ok && q.Quick(query)
}

// Close closes the files of the state, without a commit.
func (s *Stage) Close() error { return s.durable.Close() }

// records returns what has changed since the last commit.
func (s *Stage) records() []statemachine.Record {
	at := binary.AppendUvarint([]byte{durableFormat}, s.at.Index)
	at = binary.AppendUvarint(binary.AppendUvarint(at, s.at.Term), uint64(s.at.Clock))
	records := []statemachine.Record{{Key: positionKey, Value: binary.AppendUvarint(at, s.sessions.next)}}
	if s.membership != s.committed.membership {
		records = append(records, statemachine.Record{Key: membersKey, Value: s.membership.appendWhole(nil)})
	}
	if s.catalog.get() != s.committed.catalog {
		records = append(records, statemachine.Record{Key: catalogKey, Value: s.catalog.appendTo([]byte{})})
	}
	for id := range s.sessions.changed {
		r := statemachine.Record{Key: binary.BigEndian.AppendUint64(bytes.Clone(sessionKeys), id)}
		if one := s.sessions.byID[id]; one != nil {
			r.Value = one.appendTo(binary.AppendUvarint(nil, one.use))
		}
		records = append(records, r)
	}
	return records
}

func (s *Stage) readRecords(records []statemachine.Record) (err error) {
	var sessions []*session
	for _, r := range records {
		switch id, isSession := bytes.CutPrefix(r.Key, sessionKeys); {
		case isSession && len(id) == 8:
			var one *session
			if one, err = parseUsed(r.Value); err == nil {
				sessions = append(sessions, one)
			}
		case bytes.Equal(r.Key, positionKey):
			err = s.readPosition(r.Value)
		case bytes.Equal(r.Key, membersKey):
			s.membership, err = parseWhole(r.Value)
		case bytes.Equal(r.Key, catalogKey):
			err = s.catalog.parse(r.Value)
		default:
			err = fmt.Errorf("%w: record %q: another version has written it", errOtherVersion, r.Key)
		}
		if err != nil {
			return err
		}
	}
	if s.at.Index == 0 || s.membership.State == nil {
		return errors.New("some are missing")
	}
	slices.SortFunc(sessions, func(a, b *session) int { return cmp.Compare(a.use, b.use) })
	for _, one := range sessions {
		s.sessions.uses = one.use - 1
		s.sessions.add(one)
	}
	clear(s.sessions.changed)
	s.committed = committed{s.membership, s.catalog.get()}
	return nil
}

func (s *Stage) readPosition(src []byte) error {
	d := codec.NewReader(src)
	if format := d.U8(); !d.Failed() && format != durableFormat {
		return otherFormat("state on disk", format, durableFormat)
	}
	s.at.Index, s.at.Term, s.at.Clock = d.Uvarint(), d.Uvarint(), int64(d.Uvarint())
	s.sessions.next = d.Uvarint()
	return checkEnd(&d, "position of the state")
}

// parseUsed reads a session after its use.
func parseUsed(src []byte) (*session, error) {
	d := codec.NewReader(src)
	use := d.Uvarint()
	if d.Failed() {
		return nil, checkEnd(&d, "session")
	}
	one, err := parseSession(d.Rest())
	if err == nil {
		one.use = use
	}
	return one, err
}

// appendWhole appends the membership together with raft's ConfState, which a snapshot has in its manifest.
func (d *Membership) appendWhole(dst []byte) []byte {
	state, err := proto.Marshal(d.State)
	if err != nil {
		panic(err) // it was read from bytes, or made by raft
	}
	return d.appendTo(appendBytes(dst, state))
}

func parseWhole(src []byte) (*Membership, error) {
	d := codec.NewReader(src)
	encoded, state := d.Bytes(), &pb.ConfState{}
	if d.Failed() {
		return nil, checkEnd(&d, "members of the state")
	}
	if err := proto.Unmarshal(encoded, state); err != nil {
		return nil, err
	}
	return parseMembership(d.Rest(), state)
}
