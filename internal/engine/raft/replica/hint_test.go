package replica_test

import (
	"strings"
	"testing"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/raft/replica"
)

// Node 4 was demoted, and has one more entry than the other live nodes. The remaining voters have not seen the change commit, so
// they use the previous configuration, in which they need node 4's vote. Its rejection carries its commit index as a hint,
// which lets them apply the change and elect a leader.
func TestVoteRejectionCarriesCommitHint(t *testing.T) {
	c := newCluster(t)
	c.elect(1)
	c.begin(4)
	_, err := c.change(1, "v4", 0)
	must(t, err)
	c.tick()
	demotion := c.cores[1].Status().LastIndex + 1
	c.hold = func(m *pb.Message) bool { return m.GetTo() != 4 && m.GetTo() != 1 && m.GetCommit() >= demotion }
	_, err = c.change(1, "l4", 0)
	must(t, err)
	c.cores[1].Propose(proposals(&command{data: "a"}))
	c.settle()
	for id := uint64(2); id <= 4; id++ {
		s := c.cores[id].Status()
		if informed := s.Commit >= demotion; informed != (id == 4) || (s.LastIndex > demotion) != (id == 4) {
			t.Fatalf("setup: node %d has unexpected status %+v for a change at index %d", id, s, demotion)
		}
	}
	c.hold, c.cut[1] = nil, true
	for range 100 {
		c.tick()
		for id := uint64(2); id <= 3; id++ {
			if c.cores[id].Status().Role == raft.StateLeader {
				return
			}
		}
	}
	t.Errorf("no leader is elected: node 2 has %+v, node 4 %+v", c.cores[2].Status(), c.cores[4].Status())
}

// As above, but node 4 has restarted from a snapshot at its commit index. It must still be able to send a hint.
func TestVoteRejectionCarriesCommitHintAfterRestart(t *testing.T) {
	c := newCluster(t)
	c.elect(1)
	c.begin(4)
	_, err := c.change(1, "v4", 0)
	must(t, err)
	c.tick()
	demotion := c.cores[1].Status().LastIndex + 1
	c.hold = func(m *pb.Message) bool { return m.GetTo() != 4 && m.GetTo() != 1 && m.GetCommit() >= demotion }
	_, err = c.change(1, "l4", 0)
	must(t, err)
	c.hold = func(m *pb.Message) bool { return m.GetTo() != 4 || m.GetCommit() > demotion }
	c.cores[1].Propose(proposals(&command{data: "a"}))
	c.settle()
	if s := c.cores[4].Status(); s.Commit != demotion || s.LastIndex <= demotion {
		t.Fatalf("setup: node 4 has unexpected status %+v for a change at index %d", s, demotion)
	}
	c.configure = func(config *replica.Config) { config.Applied, config.Version = demotion, demotion }
	c.restart(4)
	c.hold, c.cut[1] = nil, true
	c.electOneOf(2, 3, 4)
}

// Node 1 of five leads, and replicates an entry only to node 2. Nodes 3 to 5 commit a different entry at that index. Node 2
// receives it while its disk is slow, so its log still has the old entry. Node 1 restarts and requests node 2's vote. The
// rejection must not cause node 1 to commit its own entry.
func TestCommitHintIgnoresOverwrittenEntry(t *testing.T) {
	c := newCluster(t)
	for id := uint64(1); id <= 5; id++ {
		c.begin(id, 1, 2, 3, 4, 5)
	}
	c.elect(1)
	c.hold = func(m *pb.Message) bool { return m.GetFrom() == 1 && m.GetTo() > 2 || m.GetTo() == 1 }
	for range 6 {
		c.cores[1].Propose(proposals(&command{data: "never committed"}))
		c.settle()
		c.cores[1].Tick()
	}
	c.settle()
	c.hold = nil
	c.cut[1], c.cut[2] = true, true
	leader := c.electOneOf(3, 4, 5)
	c.cores[leader].Propose(proposals(&command{data: "committed"}))
	c.settle()
	next := (leader-2)%3 + 3 // another election raises the term above that of node 1's campaign
	must(t, c.cores[leader].Transfer(next))
	c.settle()

	c.cut[2] = false
	var slow []*replica.Append
	c.forgets = func(id uint64, a *replica.Append) bool {
		if id != 2 || len(a.Entries) == 0 && len(slow) == 0 {
			return false
		}
		slow = append(slow, a)
		return true
	}
	for range 100 {
		if len(slow) > 0 {
			break
		}
		c.cores[next].Tick()
		c.settle()
	}
	if len(slow) == 0 {
		t.Fatal("node 2 received no entries")
	}
	c.restart(1)
	c.cut[1] = false
	c.hold = func(m *pb.Message) bool { // node 1 reaches node 2 only
		return m.GetTo() == 1 && m.GetFrom() != 2 || m.GetFrom() == 1 && m.GetTo() != 2
	}
	for range 25 {
		c.cores[1].Tick()
		c.settle()
	}
	c.forgets = nil
	rejected := false
	for _, a := range slow { // the fsync completes
		c.persist(2, a)
		for _, m := range a.Responses {
			rejected = rejected || m.GetType() == pb.MsgPreVoteResp && m.GetReject()
			if m.GetTo() == 2 {
				c.cores[2].Ack(m)
			} else {
				c.network = append(c.network, m)
			}
		}
	}
	c.settle()
	if !rejected {
		t.Fatal("node 2 did not reject a pre-vote")
	}
	if len(c.applied[1]) > 0 {
		t.Errorf("node 1 applied %q, which was never committed", c.applied[1])
	}
}

// newPair returns a cluster with voters 1 and 2, led by node 1. Both logs have a change that removes or demotes node 2, but node
// 1 has not received the acknowledgement.
func newPair(t *testing.T, what string) (c *cluster, removal uint64) {
	c = newCluster(t)
	c.elect(1)
	_, err := c.change(1, "r3", 0)
	must(t, err)
	c.settle()
	c.hold = func(m *pb.Message) bool {
		return m.GetType() == pb.MsgAppResp && m.GetFrom() == 2
	}
	c.cores[1].ChangeMembers(&change{what: what})
	c.settle()
	removal = c.cores[1].Status().LastIndex
	for id := uint64(1); id <= 2; id++ {
		if s := c.cores[id].Status(); s.LastIndex != removal || s.Commit != removal-1 {
			t.Fatalf("node %d has %+v, want the end of the log at %d and not committed", id, s, removal)
		}
	}
	return c, removal
}

// leadUntilRemoved makes node 2 lead until it has applied its own removal. Node 1 receives only the first entry of the new term,
// and does not learn that the removal is committed.
func (c *cluster) leadUntilRemoved(removal uint64, commands []replica.Proposal) {
	c.t.Helper()
	c.hold = func(*pb.Message) bool { return true }
	for range 25 {
		c.cores[1].Tick()
		c.cores[2].Tick()
		c.settle()
	}
	c.hold = func(m *pb.Message) bool {
		return m.GetTo() == 1 && (m.GetCommit() >= removal || m.GetIndex() > removal)
	}
	c.cores[2].Propose(commands)
	for range 100 {
		c.cores[2].Tick()
		c.settle()
		if len(c.members[2]) == 2 {
			return
		}
	}
	c.t.Fatalf("node 2 does not apply entry %d: %+v", removal, c.cores[2].Status())
}

// crashNode1 restarts node 1 with its log up to last. It has not seen the removal commit, and needs the vote of
// node 2, whose log is longer.
func (c *cluster) crashNode1(removal, last uint64) {
	c.t.Helper()
	if s := c.cores[2].Status(); s.LastIndex <= last || s.Commit < removal {
		c.t.Fatalf("node 2 has %+v, want entries after %d and the commit of %d", s, last, removal)
	}
	c.hold, c.forgets, c.network = nil, nil, nil
	state, _, err := c.stores[1].InitialState()
	must(c.t, err)
	entries, err := c.stores[1].Entries(removal, last+1, 1<<20)
	must(c.t, err)
	s := raft.NewMemoryStorage()
	must(c.t, s.ApplySnapshot(&pb.Snapshot{Metadata: &pb.SnapshotMetadata{Index: new(removal - 1),
		Term: new(entries[0].GetTerm()), ConfState: &pb.ConfState{Voters: []uint64{1, 2}}}}))
	must(c.t, s.Append(entries))
	must(c.t, s.SetHardState(&pb.HardState{Term: new(state.GetTerm()), Vote: new(state.GetVote()),
		Commit: new(removal - 1)}))
	c.stores[1] = s
	c.configure = func(config *replica.Config) {
		config.Applied, config.Version = removal-1, removal-1
	}
	c.restart(1)
}

// electNode1 ticks until node 1 leads. Node 2 has applied its own removal or demotion.
func (c *cluster) electNode1() {
	c.t.Helper()
	for range 300 {
		c.cores[1].Tick()
		if c.cores[2].Status().Learner {
			c.cores[2].Tick()
		} else {
			c.cores[2].TickRemoved()
		}
		c.settle()
		if c.leads(1) {
			return
		}
	}
	c.t.Fatalf("node 1 is never elected: it has %+v, node 2 %+v", c.cores[1].Status(),
		c.cores[2].Status())
}

func (c *cluster) leads(id uint64) bool { return c.cores[id].Status().Role == raft.StateLeader }

// Two voters become one. The leader sends a command to the other member before it commits the change, and then loses
// the command and its commit index in a crash. The former voter's commit hint must allow it to be elected again.
func TestCommitHintFromFormerVoter(t *testing.T) {
	for name, what := range map[string]string{"removed": "r2", "learner": "l2"} {
		t.Run(name, func(t *testing.T) {
			c, removal := newPair(t, what)
			c.forgets = func(id uint64, _ *replica.Append) bool { return id == 1 } // the power fails before its next fsync
			c.cores[1].Propose(proposals(&command{data: "a"}))
			c.settle()
			must(t, c.cores[1].Step(2, &pb.Message{Type: pb.MsgAppResp.Enum(), From: new(uint64(2)),
				To: new(uint64(1)), Term: new(c.cores[1].Status().Term), Index: new(removal)}))
			c.settle()
			c.crashNode1(removal, removal)
			c.electNode1()
		})
	}
}

// Two voters become one. The departing voter leads and commits its own removal, and has accepted commands that the other one lacks.
// Its commit hint must allow the remaining voter to be elected.
func TestCommitHintFromRemovedLeader(t *testing.T) {
	c, removal := newPair(t, "r2")
	c.leadUntilRemoved(removal, proposals(&command{data: "a"}))
	c.crashNode1(removal, removal+1)
	c.electNode1()
}

// changeBeforeCommand makes node 1 commit a change that ends at index, but only after it has also sent a command. held selects
// further messages to drop.
func (c *cluster) changeBeforeCommand(what string, index uint64, held func(*pb.Message) bool) {
	c.t.Helper()
	var acks []*pb.Message
	c.hold = func(m *pb.Message) bool {
		isAck := m.GetType() == pb.MsgAppResp && m.GetIndex() >= index
		if isAck {
			acks = append(acks, m)
		}
		return isAck || held(m)
	}
	c.cores[1].ChangeMembers(&change{what: what})
	c.tick()
	c.cores[1].Propose(proposals(&command{data: "a"}))
	c.settle()
	for _, m := range acks {
		must(c.t, c.cores[1].Step(m.GetFrom(), m))
	}
	c.settle()
}

// One of three voters is replaced. Only the replaced voter has seen the change commit, and it has one more entry than the
// surviving voters. Its commit hint must allow them to elect a leader.
func TestCommitHintFromReplacedMember(t *testing.T) {
	c := newCluster(t)
	c.elect(1)
	c.begin(4)
	_, err := c.change(1, "l4", 0)
	must(t, err)
	c.tick()
	switched := c.cores[1].Status().LastIndex + 2 // after the entry that enters the joint configuration
	c.changeBeforeCommand("v4 r3", switched, func(m *pb.Message) bool {
		return (m.GetTo() == 2 || m.GetTo() == 4) && (m.GetIndex() >= switched || m.GetCommit() >= switched)
	})
	for id := uint64(2); id <= 4; id++ {
		s := c.cores[id].Status()
		if informed := s.Commit >= switched; informed != (id == 3) || (s.LastIndex > switched) != (id == 3) {
			t.Fatalf("setup: node %d has unexpected status %+v for a change that ends at index %d", id, s, switched)
		}
	}
	c.hold, c.cut[1] = nil, true
	for range 300 {
		c.cores[2].Tick()
		c.cores[3].TickRemoved()
		c.cores[4].Tick()
		c.settle()
		if c.leads(2) || c.leads(4) {
			return
		}
	}
	t.Errorf("no leader is elected: node 2 has %+v, node 3 %+v, node 4 %+v", c.cores[2].Status(), c.cores[3].Status(),
		c.cores[4].Status())
}

// Two voters become three. The leader dies when one of the others has seen the change commit and the other one
// has the longer log. The commit hint in a vote request must allow them to elect a leader.
func TestCommitHintFromCandidate(t *testing.T) {
	for name, informed := range map[string]uint64{"to the new voter": 2, "from the new voter": 4} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t)
			c.elect(1)
			_, err := c.change(1, "r3", 0)
			must(t, err)
			c.begin(4)
			_, err = c.change(1, "l4", 0)
			must(t, err)
			c.tick()
			promotion := c.cores[1].Status().LastIndex + 1
			c.changeBeforeCommand("v4", promotion, func(m *pb.Message) bool {
				switch m.GetTo() {
				case 1:
					return false
				case informed:
					return m.GetIndex() >= promotion
				}
				return m.GetCommit() >= promotion
			})
			c.cores[1].Tick()
			c.settle()
			for _, id := range []uint64{2, 4} {
				s := c.cores[id].Status()
				if s.Commit >= promotion != (id == informed) || s.LastIndex > promotion == (id == informed) {
					t.Fatalf("setup: node %d has unexpected status %+v for a change at index %d", id, s, promotion)
				}
			}
			c.hold, c.cut[1] = nil, true
			c.electOneOf(2, 4)
		})
	}
}

// Node 3 leads a term but lacks an entry that nodes 1 and 2 have, and its append to node 2 is delayed. Node 1 leads a later term
// and commits the entry. Node 2 learns of the commit from node 5's campaign. When the delayed append arrives, node 2 must
// attribute it to a deposed leader, not to data loss.
func TestCommitHintCarriesTerm(t *testing.T) {
	c := newCluster(t)
	for id := uint64(1); id <= 5; id++ {
		c.begin(id, 1, 2, 3, 4, 5)
	}
	pass := func(ids ...uint64) { // an election timeout in which these nodes receive nothing
		c.hold = func(*pb.Message) bool { return true }
		for range 10 {
			for _, id := range ids {
				c.cores[id].Tick()
			}
			c.settle()
		}
	}
	c.elect(1)
	entry := c.cores[1].Status().LastIndex + 1
	c.hold = func(m *pb.Message) bool { return m.GetFrom() != 1 || m.GetTo() != 2 }
	c.cores[1].Propose(proposals(&command{data: strings.Repeat("a", 100)})) // fills a message
	c.settle()

	pass(3, 4, 5)
	var late *pb.Message
	c.cut[1] = true
	c.hold = func(m *pb.Message) bool {
		if m.GetType() == pb.MsgApp && m.GetTo() == 2 {
			late = m
		}
		return m.GetType() == pb.MsgApp || m.GetTo() == 2
	}
	c.elect(3)
	if late == nil || late.GetEntries()[0].GetIndex() != entry {
		t.Fatalf("node 3 has sent %v, want an entry at %d", late, entry)
	}

	for range 2 { // in the first round node 1 learns the term of node 3
		pass(1)
		pass(1)
		c.cut[1] = false
		c.hold = func(m *pb.Message) bool { return m.GetTo() == 2 || m.GetTo() == 5 && m.GetType() == pb.MsgApp }
		_ = c.cores[1].Campaign()
		c.settle()
		if c.leads(1) {
			break
		}
	}
	c.hold = func(m *pb.Message) bool {
		return m.GetTo() == 2 || m.GetTo() == 5 && m.GetIndex() >= entry && c.cores[5].Status().LastIndex >= entry
	}
	c.tick()
	c.tick()
	if s := c.cores[5].Status(); s.Commit != entry || s.LastIndex != entry || s.Term <= late.GetTerm() {
		t.Fatalf("node 5 has %+v, want the entry %d committed; node 1 %+v", s, entry, c.cores[1].Status())
	}

	c.restart(2) // discards node 2's in-memory record of the membership changes in its log
	pass(2, 5)
	c.hold = func(m *pb.Message) bool { return m.GetFrom() != 5 || m.GetTo() != 2 }
	must(t, c.cores[5].Campaign())
	c.settle()
	if s := c.cores[2].Status(); s.Commit != entry {
		t.Fatalf("node 2 has %+v, want the entry %d committed", s, entry)
	}
	if err := c.cores[2].Step(3, late); err != nil || c.cores[2].Status().Fault != nil {
		t.Errorf("node 2 failed on a deposed leader's append: %v", err)
	}
}
