package drive

import (
	"encoding/binary"
	"fmt"
	"maps"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/connectraft/connect/internal/engine/raft/replica"
	"github.com/connectraft/connect/internal/system/codec"
	"github.com/connectraft/connect/transport"
)

// The frames between a DeferredStart and the peers that it asks:
//
//	fetch:    u64 first │ u64 last
//	entries:  u64 first │ uvarint count │ { uvarint term │ u8 type │ uvarint length │ bytes } × count
//	ask term: nothing, or u8 wantsProposal
//	term:     u64 term │ u64 last index │ members (protobuf of raft's ConfState, may be missing);
//	          term and index are 0 or 1 before anything has happened
//	proposal: u64 × the proposed initial voters
//
// Integers are little endian. A peer that lacks any of the entries answers with none. It stays silent instead while its own log is
// being repaired, and is asked again.

// repairBytesMax bounds one answer. A larger hole is left to the leader, or to a snapshot.
const repairBytesMax = 32 << 20

// wantsProposal marks a term request whose sender also needs a KindProposal.
const wantsProposal = 1

// HandleStartupFrame handles a request from the DeferredStart of a peer, or a response to the DeferredStart of a group. g is nil if
// the group is not running here.
func (n *Node) HandleStartupFrame(g *Group, group, from uint64, kind transport.Kind, payload []byte) error {
	if kind == KindTermRequest && len(payload) > 0 {
		if err := n.serveProposal(g, group, from); err != nil {
			return err
		}
	}
	if g == nil {
		return nil
	}
	switch kind {
	case KindFetch:
		return g.serveFetch(from, payload)
	case KindSnapshotRequest:
		return g.Snapshots.serveSnapshot(from, payload)
	case KindTermRequest:
		return g.serveTerm(from)
	case KindEntries:
		return g.DeferredStart.Load().hearEntries(from, payload)
	case KindTerm:
		return g.DeferredStart.Load().hearTerm(from, payload)
	case KindProposal:
		return g.DeferredStart.Load().handleProposal(from, payload)
	}
	return nil
}

func (r *DeferredStart) hearEntries(from uint64, payload []byte) error {
	first, entries, err := decodeEntries(payload)
	if err == nil && r != nil {
		r.entries.Add(from, fetched{first, entries}, func(fetched) bool { return true })
		r.forgetEntries()
		r.driver.Observer.OnStartupResponse()
	}
	return err
}

// hearTerm records the position of a peer. An earlier answer with a higher term still holds: the peer may have lost its directory
// since.
func (r *DeferredStart) hearTerm(from uint64, payload []byte) error {
	d := codec.NewReader(payload)
	p := PeerPosition{Term: d.U64(), Last: d.U64()}
	if d.Failed() {
		return ErrFrame
	}
	if len(d.Rest()) > 0 {
		p.Members = &pb.ConfState{}
		if err := proto.Unmarshal(d.Rest(), p.Members); err != nil {
			return fmt.Errorf("%w: %w", ErrFrame, err)
		}
	}
	if r == nil {
		return nil
	}
	r.positions.Add(from, p, func(before PeerPosition) bool { return p.Term >= before.Term })
	r.driver.Observer.OnStartupResponse()
	return nil
}

// serveTerm reports this replica's log position to a peer. A replica does not respond while its log is corrupted or has an
// unapplied membership change, because its members could then be outdated.
func (g *Group) serveTerm(from uint64) error {
	var p PeerPosition
	switch {
	case g.NeedsVoterConfirmation.Load():
		if g.DeferredStart.Load() == nil || !g.Node.mayStartGroups() {
			return nil
		}
	case g.Started.Load() && g.Failure() == nil && g.MembersSettled():
		p.Members = g.conf.Load() // first: the term must be at least that in which they were committed
		p.Term, p.Last = g.Term.Load(), g.RaftLog().LastIndex()
	default:
		return nil
	}

	payload := binary.LittleEndian.AppendUint64(nil, p.Term)
	payload = binary.LittleEndian.AppendUint64(payload, p.Last)
	if p.Members != nil {
		members, err := proto.Marshal(p.Members)
		if err != nil {
			return err
		}
		payload = append(payload, members...)
	}
	return g.Node.Network.Send(from, g.ID, KindTerm, payload)
}

// serveFetch answers a peer's request from this node's log.
func (g *Group) serveFetch(from uint64, payload []byte) error {
	d := codec.NewReader(payload)
	first, last := d.U64(), d.U64()
	if d.Failed() || first > last {
		return ErrFrame
	}
	g.Node.Process.Read(func() {
		reply, err := encodeEntries(g.RaftLog(), first, last)
		if err != nil && !g.Started.Load() {
			return // they may be after a hole that is being filled
		}
		if err != nil {
			g.Logger.Info("cannot serve repair request", "from", from, "first", first, "last", last,
				"error", err)
			reply = binary.AppendUvarint(binary.LittleEndian.AppendUint64(nil, first), 0)
		}
		if err := g.Node.Network.Send(from, g.ID, KindEntries, reply); err != nil {
			g.Logger.Debug("cannot send entries for repair", "to", from, "error", err)
		}
	})
	return nil
}

// serveSnapshot sends the newest snapshot to a peer that has none. If its index is below the requested one, a new snapshot is
// taken, and the peer retries. An outvoted replica sends none, because the two could then outvote the correct ones.
func (s *Snapshots) serveSnapshot(to uint64, payload []byte) error {
	g := s.group
	d := codec.NewReader(payload)
	wanted := d.U64()
	if d.Failed() {
		return ErrFrame
	}
	if !g.Started.Load() || g.Failure() != nil || g.IsOutvoted() || g.Applier.Applied() < wanted {
		return nil
	}
	if s.index() < wanted {
		s.stale.Store(true)
	}
	snapshot, err := s.ForPeers()
	if err != nil {
		return nil // a snapshot is being taken
	}
	// Without a Term the message does not count as one from a leader. LogTerm is the term of this node: see DeferredStart.adoptTerm.
	m := &pb.Message{Type: pb.MsgSnap.Enum(), From: new(g.Node.ID()), To: &to, LogTerm: new(g.Term.Load()), Snapshot: snapshot}
	if g.IsLeader() { // it must retain the entries after the snapshot
		g.Do(func(*replica.Replica) { g.driver.sendSnapshot(to, m) })
	} else {
		g.SnapshotSender.SendSnapshot(to, m, func(error) {})
	}
	return nil
}

// entryReader is what encodeEntries needs of a wal.Group.
type entryReader interface {
	// Entries returns entries from lo on, of one moment, and fewer than up to hi when they exceed maxBytes.
	Entries(lo, hi, maxBytes uint64) ([]*pb.Entry, error)
}

// encodeEntries encodes entries first to last from a single read of the log. The log may be overwritten between two reads, and the two
// parts together would belong to no log, even if their last term fits.
func encodeEntries(log entryReader, first, last uint64) ([]byte, error) {
	if last-first >= repairBytesMax {
		return nil, fmt.Errorf("node: entries %d to %d are too many for one response", first, last)
	}
	entries, err := log.Entries(first, last+1, repairBytesMax)
	if err != nil {
		return nil, err
	}
	b := binary.LittleEndian.AppendUint64(nil, first)
	b = binary.AppendUvarint(b, last-first+1)
	for _, e := range entries {
		b = binary.AppendUvarint(b, e.GetTerm())
		b = append(b, byte(e.GetType()))
		b = binary.AppendUvarint(b, uint64(len(e.GetData())))
		b = append(b, e.GetData()...)
	}
	if uint64(len(entries)) <= last-first || len(b) > repairBytesMax {
		return nil, fmt.Errorf("node: entries %d to %d exceed %d bytes", first, last, repairBytesMax)
	}
	return b, nil
}

func decodeEntries(payload []byte) (first uint64, entries []*pb.Entry, err error) {
	d := codec.NewReader(payload)
	first = d.U64()
	count := d.Uvarint()
	if d.Failed() || count > uint64(len(payload)) {
		return 0, nil, ErrFrame
	}
	entries = make([]*pb.Entry, count)
	for i := range entries {
		term, kind, data := d.Uvarint(), pb.EntryType(d.U8()), d.Bytes()
		entries[i] = &pb.Entry{Index: new(first + uint64(i)), Term: &term, Type: &kind, Data: data}
	}
	if d.Failed() {
		return 0, nil, ErrFrame
	}
	return first, entries, nil
}

func sortedKeys[T any](m map[uint64]T) []uint64 { return slices.Sorted(maps.Keys(m)) }
