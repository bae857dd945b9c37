package replica_test

import (
	"errors"
	"fmt"
	"io"
	"log"
	"testing"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/replica"
)

// lose gives a node's core a log that ends at index last, as after the loss of its end.
func (c *cluster) lose(id, last uint64) {
	old := c.stores[id]
	state, _, err := old.InitialState()
	must(c.t, err)
	entries, err := old.Entries(2, last+1, 1<<30)
	must(c.t, err)
	s := raft.NewMemoryStorage()
	must(c.t, s.ApplySnapshot(&pb.Snapshot{Metadata: &pb.SnapshotMetadata{Index: new(uint64(1)),
		Term: new(uint64(1)), ConfState: &pb.ConfState{Voters: []uint64{1, 2, 3}}}}))
	must(c.t, s.Append(entries))
	must(c.t, s.SetHardState(&pb.HardState{Term: new(state.GetTerm() + 1), Vote: new(uint64(0)),
		Commit: new(uint64(1))}))
	core, err := replica.New(replica.Config{Group: 1, ID: id, ElectionTicks: 10, HeartbeatTicks: 1,
		Storage: s, Applied: 1, Version: 1, EntryBytes: 64, InflightBytes: 1 << 20, AppendsAhead: 4,
		ReadSeed: id << 40, Fence: state.GetTerm(),
		Logger: &raft.DefaultLogger{Logger: log.New(io.Discard, "", 0)}})
	must(c.t, err)
	c.cores[id], c.stores[id], c.applied[id] = core, s, nil
}

func TestFencedReplicaNeitherVotesNorCampaigns(t *testing.T) {
	c := newCluster(t)
	c.elect(1)
	c.lose(3, 1)
	vote := &pb.Message{Type: pb.MsgVote.Enum(), From: new(uint64(2)), To: new(uint64(3)),
		Term: new(uint64(9)), Index: new(uint64(99)), LogTerm: new(uint64(9))}
	if err := c.cores[3].Step(2, vote); !errors.Is(err, replica.ErrRefused) {
		t.Errorf("a fenced replica took a request for its vote: %v", err)
	}
	for range 100 {
		c.cores[3].Tick()
	}
	if err := c.cores[3].Campaign(); err == nil {
		t.Error("a fenced replica stands for election when it is asked to")
	}
	for c.cores[3].HasReady() {
		if rd := c.cores[3].Ready(0, 0); len(rd.Messages) != 0 {
			t.Errorf("a fenced replica sent %v", rd.Messages)
		}
	}
}

// The leader counts on acknowledgements that the fenced replica has forgotten. It steps down, the
// next one asks what the replica holds, and the replica gets everything again.
func TestFencedReplicaIsMadeWhole(t *testing.T) {
	c := newCluster(t)
	c.elect(1)
	c.write(5)
	want := fmt.Sprint(c.applied[1])
	term := c.cores[1].Status().Term
	c.lose(3, 2)
	for range 200 {
		for id := range c.cores {
			c.cores[id].Tick()
		}
		c.settle()
		if !c.cores[3].Status().Fenced {
			break
		}
	}
	s := c.cores[3].Status()
	if s.Fenced || s.Leader == 3 || s.Leader == 0 || s.Term <= term {
		t.Fatalf("the fenced replica did not get out: %+v", s)
	}
	c.cores[s.Leader].Tick()
	c.settle()
	if got := fmt.Sprint(c.applied[3]); got != want {
		t.Errorf("the replica holds %s, want %s", got, want)
	}
}

// A fenced member has everything of a leader that was elected without it, and does not know yet that it is committed. When that
// leader fails, the others need its vote.
func TestFencedReplicaIsWholeBeforeItKnowsTheCommit(t *testing.T) {
	c := newCluster(t)
	c.elect(1)
	c.write(5)
	fence := c.cores[1].Status().Term
	c.lose(3, 2)
	// isWhole reports whether the log of node 3 has, at an index, an entry of the next leader.
	isWhole := func(index uint64) bool {
		term, err := c.stores[3].Term(index)
		return err == nil && term > fence
	}
	c.hold = func(m *pb.Message) bool { // nothing is committed without node 3, which does not hear of it
		return m.GetType() == pb.MsgAppResp && m.GetTerm() > fence && m.GetFrom() != 3 ||
			m.GetTo() == 3 && isWhole(m.GetCommit())
	}
	for ticks, last := 0, uint64(0); !isWhole(last); ticks++ {
		if ticks == 200 {
			t.Fatal("the fenced replica gets nothing from another leader")
		}
		for id := range c.cores {
			c.cores[id].Tick()
		}
		c.settle()
		last, _ = c.stores[3].LastIndex()
	}
	c.hold = nil
	leader := c.cores[3].Status().Leader
	c.cut[leader] = true
	c.electOneOf(3-leader, 3)
}

// Members without a leader ask a fenced replica for its vote, perhaps for days. It refuses, so it has nothing ready,
// and Ready is not called. It must still hear the leader that they elect in the end.
func TestFencedReplicaHearsALeaderThatComesLate(t *testing.T) {
	c := newCluster(t)
	c.elect(1)
	c.lose(3, 1)
	c.settle()
	for range 100_000 {
		vote := &pb.Message{Type: pb.MsgPreVote.Enum(), From: new(uint64(2)), To: new(uint64(3)),
			Term: new(uint64(9)), Index: new(uint64(99)), LogTerm: new(uint64(9))}
		if err := c.cores[3].Step(2, vote); err != nil && !errors.Is(err, replica.ErrRefused) {
			t.Fatal(err)
		}
		if c.cores[3].HasReady() {
			t.Fatal("there is something to take")
		}
	}
	for range 200 {
		for id := range c.cores {
			c.cores[id].Tick()
		}
		c.settle()
	}
	if s := c.cores[3].Status(); s.Fenced || s.Leader == 0 {
		t.Errorf("the fenced replica did not get out: %+v", s)
	}
}

func TestHandOverMovesTheLeadership(t *testing.T) {
	c := newCluster(t)
	c.elect(1)
	to := c.cores[1].HandOver()
	if to != 2 && to != 3 {
		t.Fatalf("handed over to %d", to)
	}
	c.settle()
	if got := c.cores[1].Status().Leader; got != to {
		t.Errorf("leader is %d, want %d", got, to)
	}
	if c.cores[1].HandOver() != 0 {
		t.Error("a follower handed the leadership over")
	}
}

// A fenced member acknowledges entries and does not vote. If a change left the leader and such a member, the
// group would have no leader for ever once the leader restarts.
func TestFencedMemberIsNoPartOfTheQuorumOfAChange(t *testing.T) {
	c := newCluster(t)
	c.elect(1)
	for range 5 {
		c.cores[1].Propose(proposals(&command{data: "a"}))
		c.settle()
	}
	c.lose(3, 1)
	c.hold = func(m *pb.Message) bool { // node 3 hears the leader, and does not get what it lacks
		return m.GetTo() == 3 && (m.GetType() == pb.MsgApp || m.GetType() == pb.MsgSnap)
	}
	for range 40 {
		c.tick()
	}
	leader := c.electOneOf(1, 2)
	if s := c.cores[3].Status(); !s.Fenced || s.Leader != leader {
		t.Fatalf("node 3 has %+v, want it fenced and led by node %d", s, leader)
	}
	removal := fmt.Sprintf("r%d", 3-leader)
	if _, err := c.change(leader, removal, 0); !errors.Is(err, replica.ErrNoQuorum) {
		t.Errorf("the change that leaves a fenced member and one other ended with %v, want ErrNoQuorum", err)
	}
	c.hold = nil
	for range 40 {
		c.tick()
	}
	if c.cores[3].Status().Fenced {
		t.Fatal("node 3 is still fenced although it got everything")
	}
	leader = c.electOneOf(1, 2, 3)
	_, err := c.change(leader, removal, 0)
	if errors.Is(err, replica.ErrTransferFirst) { // node 3 has elected the other one meanwhile
		_, err = c.change(leader, fmt.Sprintf("r%d", 3-leader), 0)
	}
	must(t, err)
}

// A new voter has nothing before its first snapshot, and its core counts as fenced until then.
func TestEmptyMemberIsNoPartOfTheQuorumOfAChange(t *testing.T) {
	c := newCluster(t)
	c.cores, c.stores = map[uint64]*replica.Replica{}, map[uint64]*raft.MemoryStorage{}
	c.begin(1, 1)
	c.configure = func(config *replica.Config) { config.Fence, config.Begins = 1, false }
	c.begin(2)
	c.configure = nil
	c.hold = func(m *pb.Message) bool { return m.GetType() == pb.MsgSnap }
	c.elect(1)
	_, err := c.change(1, "l2", 0)
	must(t, err)
	if _, err := c.change(1, "v2", 0); !errors.Is(err, replica.ErrNoQuorum) || !errors.Is(err, replica.ErrNewVoters) {
		t.Errorf("an empty member got a vote: %v, want ErrNoQuorum and ErrNewVoters", err)
	}
}

// A fenced replica appends an entry of an earlier term, and then the one of a new leader that takes its place. That the first one
// is durable does not lift the fence.
func TestFenceStandsUntilTheEntryIsDurable(t *testing.T) {
	c := newCluster(t)
	c.elect(1)
	fence := c.cores[1].Status().Term
	c.lose(3, 1)
	core := c.cores[3]
	appends := func(kind pb.MessageType, from, term uint64, entries ...*pb.Entry) *replica.Append {
		must(t, core.Step(from, &pb.Message{Type: kind.Enum(), From: &from, To: new(uint64(3)), Term: &term,
			Index: new(uint64(1)), LogTerm: new(uint64(1)), Entries: entries}))
		rd := core.Ready(0, 0)
		if rd.Append == nil {
			t.Fatalf("nothing to append after %v of term %d", kind, term)
		}
		return rd.Append
	}
	acknowledge := func(a *replica.Append) {
		c.persist(3, a)
		for _, m := range a.Responses {
			if m.GetTo() == 3 {
				core.Ack(m)
			}
		}
	}
	first := appends(pb.MsgApp, 1, fence+2, &pb.Entry{Index: new(uint64(2)), Term: &fence})
	term := appends(pb.MsgHeartbeat, 2, fence+3)
	second := appends(pb.MsgApp, 2, fence+3, &pb.Entry{Index: new(uint64(2)), Term: new(fence + 3)})
	acknowledge(first)
	acknowledge(term)
	if !core.Status().Fenced {
		t.Error("the fence is lifted before the entry of the new leader is durable")
	}
	acknowledge(second)
	if core.Status().Fenced {
		t.Error("the fence stands when the entry is durable")
	}
}

// A snapshot takes the place of a longer log, of which an entry is still on its way to the disk. That this one is durable does not
// lift the fence.
func TestFenceStandsUntilAShorterSnapshotIsDurable(t *testing.T) {
	c := newCluster(t)
	c.elect(1)
	c.write(5)
	fence := c.cores[1].Status().Term
	c.lose(3, 6)
	core := c.cores[3]
	appends := func(from, term uint64, m *pb.Message) *replica.Append {
		m.From, m.To, m.Term = &from, new(uint64(3)), &term
		must(t, core.Step(from, m))
		return core.Ready(0, 0).Append
	}
	entry := appends(1, fence+2, &pb.Message{Type: pb.MsgApp.Enum(), Index: new(uint64(6)), LogTerm: &fence,
		Entries: []*pb.Entry{{Index: new(uint64(7)), Term: &fence}}})
	snapshot := appends(2, fence+3, &pb.Message{Type: pb.MsgSnap.Enum(), Snapshot: &pb.Snapshot{Metadata: &pb.SnapshotMetadata{
		Index: new(uint64(4)), Term: new(fence + 3), ConfState: &pb.ConfState{Voters: []uint64{1, 2, 3}}}}})
	for _, a := range []*replica.Append{entry, snapshot} {
		if !core.Status().Fenced {
			t.Error("the fence is lifted before the snapshot is durable")
		}
		c.persist(3, a)
		for _, m := range a.Responses {
			if m.GetTo() == 3 {
				core.Ack(m)
			}
		}
	}
	if core.Status().Fenced {
		t.Error("the fence stands when the snapshot is durable")
	}
}
