package drive

import (
	"fmt"
	"io"
	"log"
	"slices"
	"testing"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/replica"
)

// A node reports its membership to peers only while its log has no uncommitted change. If a leader's snapshot reaches the log
// before a change is delivered for applying, the snapshot's membership takes precedence.
func TestPublishedMembership(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	store := raft.NewMemoryStorage()
	check(store.ApplySnapshot(&pb.Snapshot{Metadata: &pb.SnapshotMetadata{Index: new(uint64(1)), Term: new(uint64(1)),
		ConfState: &pb.ConfState{Voters: []uint64{1, 2, 3}}}}))
	check(store.SetHardState(&pb.HardState{Term: new(uint64(1)), Commit: new(uint64(1))}))
	core, err := replica.New(replica.Config{Group: 1, ID: 3, ElectionTicks: 10, HeartbeatTicks: 1, Storage: store,
		Applied: 1, Version: 1, EntryBytes: 1 << 10, InflightBytes: 1 << 20, AppendsAhead: 1,
		Logger: &raft.DefaultLogger{Logger: log.New(io.Discard, "", 0)}})
	check(err)

	_, g := newFake(t, 1, 2, 3)
	var written []*replica.Append // not durable yet
	processReady := func() {
		for core.HasReady() {
			rd := core.Ready(0, 0)
			if rd.Append != nil {
				written = append(written, rd.Append)
			}
			g.publishMembers(core)
		}
	}
	sync := func() {
		for _, a := range written {
			if a.Snapshot != nil {
				check(store.ApplySnapshot(a.Snapshot))
			}
			check(store.Append(a.Entries))
			for _, m := range a.Responses {
				if m.GetTo() == 3 {
					core.Ack(m)
				}
			}
		}
		written = nil
	}
	step := func(m *pb.Message) {
		m.From, m.To, m.Term = new(uint64(1)), new(uint64(3)), new(uint64(2))
		check(core.Step(1, m))
		processReady()
	}

	expect := func(when string, voters string, settled bool) {
		t.Helper()
		if got := fmt.Sprint(g.conf.Load().GetVoters()); got != voters || g.MembersSettled() != settled {
			t.Errorf("%s: the voters are %s, settled %v; want %s, %v", when, got, g.MembersSettled(), voters, settled)
		}
	}

	change, err := proto.Marshal(&pb.ConfChangeV2{Changes: []*pb.ConfChangeSingle{
		{Type: pb.ConfChangeAddNode.Enum(), NodeId: new(uint64(4))}}})
	check(err)
	step(&pb.Message{Type: pb.MsgApp.Enum(), Index: new(uint64(1)), LogTerm: new(uint64(1)), Entries: []*pb.Entry{
		{Index: new(uint64(2)), Term: new(uint64(2)), Type: pb.EntryConfChangeV2.Enum(), Data: change}}})
	expect("a change in the log", "[1 2 3]", false)
	sync()
	step(&pb.Message{Type: pb.MsgHeartbeat.Enum(), Commit: new(uint64(2))})
	expect("the change is committed", "[1 2 3 4]", true)
	step(&pb.Message{Type: pb.MsgApp.Enum(), Index: new(uint64(2)), LogTerm: new(uint64(2)), Entries: []*pb.Entry{
		{Index: new(uint64(3)), Term: new(uint64(2)), Type: pb.EntryConfChangeV2.Enum(), Data: change}}})
	expect("a second change", "[1 2 3 4]", false)
	step(&pb.Message{Type: pb.MsgSnap.Enum(), Snapshot: &pb.Snapshot{Metadata: &pb.SnapshotMetadata{
		Index: new(uint64(9)), Term: new(uint64(2)), ConfState: &pb.ConfState{Voters: []uint64{1, 2, 3, 4, 5}}}}})
	expect("a snapshot replaces the log", "[1 2 3 4 5]", true)
	sync()
	processReady()
	expect("earlier changes are delivered", "[1 2 3 4 5]", true)
}

// A concurrent reader must never see a new membership together with an older equivalent version.
func TestEquivalentVersionIsNeverStale(t *testing.T) {
	_, g := newFake(t, 1)
	g.Started.Store(true)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for i := uint64(1); i < 50_000; i++ {
			state := &pb.ConfState{Voters: []uint64{1}}
			if i%2 == 0 {
				state.Learners = []uint64{2}
			}
			g.Applier.state.Init(apply.Position{Index: i, Members: state}, nil)
			g.Applier.publish()
		}
	}()
	for {
		now := g.Applier.Membership()
		if since := g.Applier.EquivalentVersion(); since < now.Version {
			t.Errorf("membership version %d has the older equivalent version %d", now.Version, since)
			break
		}
		select {
		case <-done:
			return
		default:
		}
	}
	<-done
}

// Evidence of this node's removal is evaluated concurrently with the stages, whose newer state takes precedence. Otherwise a
// leader could consider itself removed, and keep leading while rejecting all commands.
func TestStaleRemovalEvidenceIsIgnored(t *testing.T) {
	for _, c := range []struct {
		name    string
		removal Removal
		leader  uint64
		removed bool
	}{
		{"rejected without a leader", Removal{How: "refused"}, 0, true},
		{"rejected, but now the leader", Removal{How: "refused"}, 1, false},
		{"newer membership reported", Removal{How: "told", Told: true, Version: 8}, 1, true},
		{"older membership reported", Removal{How: "told", Told: true, Version: 6}, 1, false},
	} {
		_, g := newFake(t, 1, 2, 3)
		g.Applier.state.Init(apply.Position{Index: 7, Members: &pb.ConfState{Voters: []uint64{1, 2, 3}}}, nil)
		g.Applier.publish()
		g.Leader.Store(c.leader)
		g.Removal.Learn(c.removal)
		if removed := g.Removal.Evidence() != nil; removed != c.removed {
			t.Errorf("%s: removed = %v, want %v", c.name, removed, c.removed)
		}
	}
}

// A peer that rejects this node as removed may be lagging. A group that has a leader, or will soon have one, therefore ignores
// the rejection.
func TestRejectionAsRemovalEvidence(t *testing.T) {
	for name, test := range map[string]struct {
		started, deferred bool
		leader            uint64
		voters            []uint64
		want              bool
	}{
		"loading its state":                {},
		"repairing a corrupt log":          {deferred: true, want: true},
		"following a leader":               {started: true, leader: 2},
		"following after a deferred start": {started: true, deferred: true, leader: 2},
		"no leader":                        {started: true, want: true},
		"only voter":                       {started: true, voters: []uint64{1}},
	} {
		t.Run(name, func(t *testing.T) {
			_, d := newFake(t, 1, 2, 3)
			if err := d.startCore(); err != nil {
				t.Fatal(err)
			}
			if test.voters != nil {
				d.Applier.state.Init(apply.Position{Index: 7, Members: &pb.ConfState{Voters: test.voters,
					Learners: []uint64{2}}}, nil)
				d.Applier.publish()
			}
			d.NeedsVoterConfirmation.Store(false)
			d.Started.Store(test.started)
			d.Leader.Store(test.leader)
			if test.deferred {
				d.DeferredStart.Store(new(DeferredStart))
			}
			d.Removal.HandleRejection(2, "node 1 was removed")
			if got := d.Removal.Evidence() != nil; got != test.want {
				t.Errorf("removed = %v, want %v", got, test.want)
			}
		})
	}
}

// A peer rejects a node that has left all groups that the peer has started. The node may be a member of a group that the peer
// starts later. If all voters kept considering themselves removed, none of them would campaign.
func TestRejectionIsRetracted(t *testing.T) {
	_, d := newFake(t, 1, 2, 3)
	if err := d.startCore(); err != nil {
		t.Fatal(err)
	}
	d.Removal.HandleRejection(2, "node 1 was removed")
	var queried []uint64
	for range leaderlessRoundsMax {
		queried = d.Removal.PeersToQuery(true)
	}
	if d.Removal.Evidence() == nil || !slices.Equal(queried, []uint64{2, 3}) { // node 3 may be up to date, and accept connections
		t.Errorf("after a rejection by node 2: removed = %v, queried %v; want true, [2 3]", d.Removal.Evidence() != nil, queried)
	}
	d.Removal.provesRemoval(3, 1, true)
	if d.Removal.Evidence() == nil {
		t.Error("node 2's rejection was cleared by node 3, which may have been removed too")
	}
	d.Removal.provesRemoval(2, 1, true)
	if d.Removal.Evidence() != nil {
		t.Error("the node still counts as removed after node 2 confirmed its membership")
	}
	d.Removal.Learn(Removal{How: "told", Told: true, Version: 8})
	for range leaderlessRoundsMax {
		queried = d.Removal.PeersToQuery(true)
	}
	if len(queried) > 0 {
		t.Errorf("PeersToQuery after a confirmed removal = %v, want none", queried)
	}
}
