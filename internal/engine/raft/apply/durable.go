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

	"github.com/connectraft/connect/internal/engine/applyerror"
	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/internal/engine/idempotency"
	"github.com/connectraft/connect/internal/engine/rollout"
	"github.com/connectraft/connect/internal/system/codec"
)

// An on-disk state machine stores the State's metadata in the same transactions as the user's data. In this file,
// "commit" refers to such a transaction, not to Raft. Each commit writes only the records that changed:
//
//	"at":            u8 format = 1 │ uvarint index │ uvarint term │ uvarint clock │ uvarint id of the next session
//	"members":       uvarint length │ raft's ConfState, as protobuf │ membership, as in a snapshot
//	"catalog":       as in a snapshot
//	"version":       the service version, as in a snapshot; absent if it equals impliedVersion
//	"rules":         the rules of that version; absent if it has none
//	"idempotency":   the header of the key table; with a u64 appended, one key (see keys.go)
//	"userkeys" u64:  the same for the key table of a user
//	"envelopes":     u8 1; present if the group has used envelopes
//	"format":        uvarint format level; present from rollout.Format06 on
//	"resumed":       the resumed generation; absent if there is none
//	"session" u64:   uvarint use │ session, as in a snapshot; the id is big endian, and use grows with each use of any session
//	                 if the session has an owner, the name ends with the owner, as a u64
const durableFormat = 1

var (
	positionKey  = []byte("at")
	membersKey   = []byte("members")
	catalogKey   = []byte("catalog")
	rulesKey     = []byte("rules")
	versionKey   = []byte("version")
	sessionKeys  = []byte("session")
	envelopesKey = []byte("envelopes")
	resumedKey   = []byte("resumed")
	formatKey    = []byte(contract.FormatRecord)
)

// committed holds parts of the state as of the last commit, so that unchanged records are not rewritten.
type committed struct {
	membership    *Membership
	catalog       *Catalog
	version       serviceVersion
	rules         string
	usesEnvelopes bool
	format        rollout.Format
	resumed       string
}

// IsDurable reports whether the machine keeps its state on disk.
func (s *State) IsDurable() bool { return s.durable != nil }

// Open opens the on-disk state machine in dir and loads the metadata records. If the directory holds no state,
// found is false and the caller must call Init or Restore.
//
// Unreadable records are reported as [contract.ErrCorrupt], which causes the state to be replaced. Records in
// another version's format return a different error, so that the state is preserved for that version.
func (s *State) Open(dir string) (found bool, err error) {
	records, err := s.durable.Open(dir)
	if err != nil || len(records) == 0 {
		return false, applyerror.Printable(err)
	}
	opened := s.emptyAt(Position{})
	if err := opened.readRecords(records); errors.Is(err, ErrOtherVersion) {
		return false, fmt.Errorf("on-disk state in %s: %w", dir, err)
	} else if err != nil {
		return false, fmt.Errorf("%w: metadata records in %s: %w", contract.ErrCorrupt, dir, err)
	}
	if err := opened.checkVersion(); err != nil {
		return false, fmt.Errorf("on-disk state in %s: %w", dir, err)
	}
	*s = *opened
	return true, nil
}

// Commit makes the state durable, as of the last entry applied. After an error the state is undefined, unless the machine
// allows a retry, as that of package diskstate does. The next call then includes the records of the failed one.
func (s *State) Commit() error {
	if err := s.durable.Commit(s.records()); err != nil {
		return fmt.Errorf("apply: commit the state at index %d: %w", s.at.Index, err)
	}
	s.markCommitted()
	return nil
}

// StartCommit passes the changed records to start, which is the StartCommit method of package diskstate or an equivalent. Unless write
// is nil, the machine must then retain the records until they are durable.
func (s *State) StartCommit(start func([]contract.Record) (func(), error)) (write func(), err error) {
	if write, err = start(s.records()); err != nil {
		return nil, fmt.Errorf("apply: commit the state at index %d: %w", s.at.Index, err)
	}
	if write != nil {
		s.markCommitted()
	}
	return write, nil
}

func (s *State) markCommitted() {
	s.committed = committed{s.membership, s.catalog.get(), s.recordedVersion(), s.rules, s.usesEnvelopes, s.format, s.resumed}
	clear(s.sessions.changed)
	s.keys.markCommitted()
	s.pending = 0
}

// MapsOnDisk is implemented by the machine of package diskstate.
type MapsOnDisk interface{ UncommittedBytes() int }

// recordedVersion returns the version that a commit stores. Maps on disk keep isInitial, which a state in memory recovers from its
// log. Other on-disk states must remain readable for releases that have no version record.
func (s *State) recordedVersion() serviceVersion {
	if _, ok := s.durable.(MapsOnDisk); ok {
		return s.version
	}
	return s.storedVersion()
}

// bytesPerCommand converts the size of uncommitted changes to a number of commands.
const bytesPerCommand = 4 << 10

// Uncommitted returns how many commands were applied since the last commit. If the machine reports the size of its changes, it
// returns the equivalent number of commands instead. The limits on this number then bound memory, and repeated writes to the same
// keys share a commit.
func (s *State) Uncommitted() int {
	if m, ok := s.durable.(MapsOnDisk); ok {
		return m.UncommittedBytes() / bytesPerCommand
	}
	return s.pending
}

// View returns a function that serves one read from the last commit. The function may run on another goroutine.
func (s *State) View() (query func([]byte) ([]byte, error)) { return s.durable.View() }

// IsQuick reports whether an on-disk read is cheap enough to run through Query instead of View.
func (s *State) IsQuick(query []byte) bool {
	q, ok := s.durable.(contract.QuickReader)
	_, _, isLookup := idempotency.ParseLookup(query) // a view has no key table
	return isLookup || (ok && q.Quick(query))
}

// Close closes the files of the state, without a commit.
func (s *State) Close() error { return s.durable.Close() }

// records returns the records that have changed since the last commit.
func (s *State) records() []contract.Record {
	at := binary.AppendUvarint([]byte{durableFormat}, s.at.Index)
	at = binary.AppendUvarint(binary.AppendUvarint(at, s.at.Term), uint64(s.at.Clock))
	records := []contract.Record{{Key: positionKey, Value: binary.AppendUvarint(at, s.sessions.next)}}
	if s.membership != s.committed.membership {
		records = append(records, contract.Record{Key: membersKey, Value: s.membership.appendWhole(nil)})
	}
	if s.catalog.get() != s.committed.catalog {
		records = append(records, contract.Record{Key: catalogKey, Value: s.catalog.appendTo([]byte{})})
	}
	if v := s.recordedVersion(); v != s.committed.version {
		r := contract.Record{Key: versionKey}
		if v != impliedVersion {
			r.Value = v.appendTo(nil)
		}
		records = append(records, r)
	}
	if s.rules != s.committed.rules {
		r := contract.Record{Key: rulesKey}
		if s.rules != "" {
			r.Value = []byte(s.rules)
		}
		records = append(records, r)
	}
	if s.usesEnvelopes != s.committed.usesEnvelopes {
		records = append(records, contract.Record{Key: envelopesKey, Value: []byte{1}})
	}
	if s.format != s.committed.format {
		records = append(records, contract.Record{Key: formatKey, Value: appendFormat(nil, s.format)})
	}
	if s.resumed != s.committed.resumed {
		records = append(records, contract.Record{Key: resumedKey, Value: []byte(s.resumed)})
	}
	for _, t := range s.keys.changed {
		records = t.appendRecords(records)
	}
	for id := range s.sessions.changed {
		r := contract.Record{Key: binary.BigEndian.AppendUint64(bytes.Clone(sessionKeys), id)}
		if owner := s.sessions.changed[id]; owner != 0 {
			r.Key = binary.LittleEndian.AppendUint64(r.Key, uint64(owner))
		}
		if one := s.sessions.byID[id]; one != nil {
			r.Value = one.appendTo(binary.AppendUvarint(nil, one.use))
		}
		records = append(records, r)
	}
	return records
}

func (s *State) readRecords(records []contract.Record) (err error) {
	var sessions []*session
	var keys []contract.Record
	for _, r := range records {
		switch id, isSession := bytes.CutPrefix(r.Key, sessionKeys); {
		case isSession && (len(id) == 8 || len(id) == 16):
			var one *session
			if one, err = parseUsed(r.Value); err == nil {
				owner := codec.NewReader(id[8:])
				one.owner = idempotency.User(owner.U64()) // 0 if the name has no owner
				sessions = append(sessions, one)
			}
		case bytes.Equal(r.Key, positionKey):
			err = s.readPosition(r.Value)
		case bytes.Equal(r.Key, membersKey):
			s.membership, err = parseWhole(r.Value)
		case bytes.Equal(r.Key, catalogKey):
			err = s.catalog.parse(r.Value)
		case bytes.Equal(r.Key, versionKey):
			err = s.version.parse(r.Value)
		case bytes.Equal(r.Key, rulesKey):
			s.rules = string(r.Value)
		case bytes.Equal(r.Key, formatKey):
			err = s.readFormat(r.Value)
		case bytes.Equal(r.Key, resumedKey):
			s.resumed = string(r.Value)
		case bytes.Equal(r.Key, envelopesKey):
			s.usesEnvelopes = true
		case bytes.HasPrefix(r.Key, keyRecordPrefix), bytes.HasPrefix(r.Key, userKeyRecordPrefix):
			keys = append(keys, r)
		default:
			err = fmt.Errorf("%w: unknown record %q: written by a different version of Connect", ErrOtherVersion, r.Key)
		}
		if err != nil {
			return err
		}
	}
	if s.at.Index == 0 || s.membership.ConfState == nil {
		return errors.New("the applied index or the membership is missing")
	}
	slices.SortFunc(sessions, func(a, b *session) int { return cmp.Compare(a.use, b.use) })
	for _, one := range sessions {
		s.sessions.uses = one.use - 1
		s.sessions.add(one)
	}
	clear(s.sessions.changed)
	s.committed = committed{s.membership, s.catalog.get(), s.version, s.rules, s.usesEnvelopes, s.format, s.resumed}
	return s.keys.readRecords(keys, s.at.Clock)
}

func (s *State) readPosition(src []byte) error {
	d := codec.NewReader(src)
	if format := d.U8(); !d.Failed() && format != durableFormat {
		return otherFormat("state on disk", format, durableFormat)
	}
	s.at.Index, s.at.Term, s.at.Clock = d.Uvarint(), d.Uvarint(), int64(d.Uvarint())
	s.sessions.next = d.Uvarint()
	return checkEnd(&d, "applied position record")
}

// parseUsed decodes the record of a session: its use counter, then the session.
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

// appendWhole appends the membership together with raft's ConfState. A snapshot has the ConfState in its manifest instead.
func (d *Membership) appendWhole(dst []byte) []byte {
	state, err := proto.Marshal(d.ConfState)
	if err != nil {
		panic(err) // unreachable: the ConfState was decoded from protobuf or built by raft
	}
	return d.appendTo(appendBytes(dst, state))
}

func parseWhole(src []byte) (*Membership, error) {
	d := codec.NewReader(src)
	encoded, state := d.Bytes(), &pb.ConfState{}
	if d.Failed() {
		return nil, checkEnd(&d, "membership record")
	}
	if err := proto.Unmarshal(encoded, state); err != nil {
		return nil, err
	}
	return parseMembership(d.Rest(), state)
}
