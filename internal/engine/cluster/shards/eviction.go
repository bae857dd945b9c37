package shards

import (
	"encoding/binary"
	"maps"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/connectraft/connect/internal/engine/cluster/placement"
	"github.com/connectraft/connect/internal/engine/raft/drive"
	"github.com/connectraft/connect/internal/engine/raft/replica"
	"github.com/connectraft/connect/internal/engine/shard"
	"github.com/connectraft/connect/internal/system/codec"
	"github.com/connectraft/connect/transport"
)

// Eviction deletes the data of a replica that was removed from its shard. The shard map only triggers it. Replicas then:
//
//  1. confirms the removal with the shard's voters (removalCheck);
//  2. stops the replica;
//  3. confirms the removal again, and restarts the replica if that fails;
//  4. fsyncs a tombstone, deletes the snapshots and the on-disk state, and compacts the committed part of the log.
//
// If the map lists the replica again, it fetches a snapshot (drive/repair.go), clears the tombstone, and only then starts Raft.
//
// Safety. All groups share one replica ID, so a replica returns under the ID that it had, and messages from before the eviction
// may still arrive. To Raft, an eviction must therefore look like a crash, a log compaction and a restart:
//
//   - raft.Step grants a vote based on the term, the vote and the last log position. It does so even on a learner or a
//     non-member. Eviction changes none of the three.
//   - A leader never lowers the Match of a Progress. A replica that is added again gets a new Progress with Match 0, but a
//     delayed MsgAppResp can raise that (Progress.MaybeUpdate). Such a Match remains true: uncommitted entries are kept, and the
//     fetched snapshot covers the others. So the commit index of a heartbeat is never beyond the log, which would make
//     raftLog.commitTo panic.
//   - Raft cannot deliver that snapshot: raft.restore ignores a snapshot at or below the commit index, or one that matches the
//     log. So there is no Raft core while the tombstone exists, and the replica neither votes nor acknowledges.
//
// These properties do not depend on steps 1 and 3. Those steps ensure that the shard does not need the replica:
//
//   - Data. The reads of step 3 start after the replica's last acknowledgement. A quorum of a configuration without the replica
//     has applied, and therefore stored, all entries that were committed by then. Those include all that step 4 deletes. Step 1
//     is not enough, because the replica may be added and promoted again before it stops.
//   - Votes. Raft uses a configuration only once it is applied, so a member that has not applied the removal may need this
//     replica's vote. Here a quorum has applied it, and will remember that after a crash (replica.syncCommit). Every other quorum
//     includes one of those voters, which is sufficient to elect a leader (replica/hint.go).
//
// The frames of a removalCheck are, in little endian:
//
//	membership request: u64 ID of the check
//	membership:         u64 ID of the check │ u64 version │ protobuf of raft's ConfState

// removalCheckTimeouts is the number of election timeouts after which a removalCheck fails. It allows for an election.
const removalCheckTimeouts = 4

// removalCheck asks each voter of a shard for its applied membership, after a linearizable read. One round thus returns the
// leader's membership and shows whether a quorum has applied it.
type removalCheck struct {
	// id is random, so that responses to an earlier check or an earlier process are ignored.
	id uint64
	// askAt is the tick of the next request, and deadline the tick at which the check fails.
	askAt, deadline int64
	// responses holds the newest membership from each peer.
	responses drive.PeerResponses[appliedMembership]
}

type appliedMembership struct {
	version uint64
	conf    *pb.ConfState
}

type removalResult int

const (
	removalPending removalResult = iota
	removalConfirmed
	removalFailed
)

func newRemovalCheck(n *drive.Node) *removalCheck {
	return &removalCheck{id: n.Process.Random(), deadline: removalCheckDeadline(n)}
}

func removalCheckDeadline(n *drive.Node) int64 {
	return n.Peers.Ticks() + int64(removalCheckTimeouts*n.ElectionTicks)
}

// poll evaluates the responses, and sends or repeats the request when that is due. mapped is the shard's entry in the shard map.
func (c *removalCheck) poll(n *drive.Node, mapped placement.Shard) removalResult {
	now, responses := n.Peers.Ticks(), c.responses.Get()
	var newest appliedMembership
	for _, peer := range slices.Sorted(maps.Keys(responses)) {
		if m := responses[peer]; m.version >= newest.version {
			newest = m
		}
	}
	isMember := drive.IsMember(newest.conf, n.ID())
	if isMember || mapped.Lists(n.ID()) || now >= c.deadline {
		return removalFailed
	}
	isJoint := len(newest.conf.GetVotersOutgoing()) > 0
	hasApplied := func(voter uint64) bool {
		m, hasResponded := responses[voter]
		return hasResponded && m.version == newest.version
	}
	if !isJoint && drive.IsQuorum(newest.conf, hasApplied) {
		return removalConfirmed
	}
	if now >= c.askAt {
		c.askAt = now + retryTicks
		for _, voter := range mapped.Voters {
			_ = n.Network.Send(voter, mapped.Group, drive.KindMembershipRequest, binary.LittleEndian.AppendUint64(nil, c.id))
		}
	}
	return removalPending
}

// HandleFrame handles the request of a removalCheck, or the response to one. Any goroutine may call it.
func (s *Replicas) HandleFrame(group, from uint64, kind transport.Kind, payload []byte) error {
	d := codec.NewReader(payload)
	id := d.U64()
	if d.Failed() || !s.node.IsShard(group) {
		return drive.ErrFrame
	}
	if kind == drive.KindMembershipRequest {
		if g := s.host.Group(group); g != nil && g.Started.Load() {
			read := &membershipRead{group: g, from: from, checkID: id, deadline: removalCheckDeadline(s.node)}
			g.Do(func(r *replica.Replica) { r.Read([]replica.Read{read}) })
		}
		return nil
	}
	m := appliedMembership{version: d.U64(), conf: &pb.ConfState{}}
	if err := proto.Unmarshal(d.Rest(), m.conf); err != nil || d.Failed() {
		return drive.ErrFrame
	}
	if c := s.replicas[group-shard.FirstGroup].check.Load(); c != nil && c.id == id {
		c.responses.Add(from, m, func(before appliedMembership) bool { return m.version > before.version })
	}
	return nil
}

// membershipRead is a linearizable read for a peer's removalCheck. A peer requests one every retryTicks, so the deadline limits
// how many are queued. A read that fails gets no response.
type membershipRead struct {
	group         *drive.Group
	from, checkID uint64
	deadline      int64
}

func (r *membershipRead) Withdrawn() bool              { return r.group.Node.Peers.Ticks() >= r.deadline }
func (r *membershipRead) Freshness() replica.Freshness { return replica.Freshness{} }

var _ drive.PeerRead = (*membershipRead)(nil)

func (r *membershipRead) Respond() {
	g, m := r.group, r.group.Applier.Membership()
	payload := binary.LittleEndian.AppendUint64(nil, r.checkID)
	payload = binary.LittleEndian.AppendUint64(payload, m.Version)
	if conf, err := proto.Marshal(m.ConfState); err == nil {
		_ = g.Node.Network.Send(r.from, g.ID, drive.KindMembership, append(payload, conf...)) // the peer retries
	}
}
