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

	"github.com/connectraft/connect/internal/raft/apply"
	"github.com/connectraft/connect/internal/raft/replica"
)

// A node tells others who the members are only while its log has no change that it does not know to be committed. When a
// snapshot of a leader goes to the log before a change is handed out, the members are those of the snapshot.
func TestMembersAsOthersSeeThem(t *testing.T) {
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
	carry := func() {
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
		carry()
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
	expect("it is committed", "[1 2 3 4]", true)
	step(&pb.Message{Type: pb.MsgApp.Enum(), Index: new(uint64(2)), LogTerm: new(uint64(2)), Entries: []*pb.Entry{
		{Index: new(uint64(3)), Term: new(uint64(2)), Type: pb.EntryConfChangeV2.Enum(), Data: change}}})
	expect("another one", "[1 2 3 4]", false)
	step(&pb.Message{Type: pb.MsgSnap.Enum(), Snapshot: &pb.Snapshot{Metadata: &pb.SnapshotMetadata{
		Index: new(uint64(9)), Term: new(uint64(2)), ConfState: &pb.ConfState{Voters: []uint64{1, 2, 3, 4, 5}}}}})
	expect("a snapshot takes the place of the log", "[1 2 3 4 5]", true)
	sync()
	carry()
	expect("the changes before it are handed out", "[1 2 3 4 5]", true)
}

// A stage that sees other members must not find that they have been so for longer.
func TestMembersAreNotOlderThanTheyAre(t *testing.T) {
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
			t.Errorf("the members of version %d are said to be those of version %d", now.Version, since)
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

// The word that this node is no member is judged beside the stages. What these have learned meanwhile counts: a leader that took
// itself for removed would go on to lead, and take no commands.
func TestWordThatComesTooLateDoesNotCount(t *testing.T) {
	for _, c := range []struct {
		name   string
		gone   Removal
		leader uint64
		stands bool
	}{
		{"refused, and there is no leader", Removal{How: "refused"}, 0, true},
		{"refused, and this node leads by now", Removal{How: "refused"}, 1, false},
		{"told of newer members", Removal{How: "told", Told: true, Version: 8}, 1, true},
		{"told of older members than those by now", Removal{How: "told", Told: true, Version: 6}, 1, false},
	} {
		_, g := newFake(t, 1, 2, 3)
		g.Applier.state.Init(apply.Position{Index: 7, Members: &pb.ConfState{Voters: []uint64{1, 2, 3}}}, nil)
		g.Applier.publish()
		g.Leader.Store(c.leader)
		g.Removal.Learn(c.gone)
		if stands := g.Removal.Evidence() != nil; stands != c.stands {
			t.Errorf("%s: the node counts as removed: %v, want %v", c.name, stands, c.stands)
		}
	}
}

// A peer that refuses this node because it was removed may lag. So a group with a leader, or one that will soon hear from a
// leader, does not believe it.
func TestWhoBelievesARefusal(t *testing.T) {
	for name, test := range map[string]struct {
		begun, asks bool
		leader      uint64
		voters      []uint64
		want        bool
	}{
		"it loads its state":                   {},
		"it asks because its log is damaged":   {asks: true, want: true},
		"it follows a leader":                  {begun: true, leader: 2},
		"it follows one, and has asked before": {begun: true, asks: true, leader: 2},
		"it has no leader":                     {begun: true, want: true},
		"it is the only voter":                 {begun: true, voters: []uint64{1}},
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
			d.Started.Store(test.begun)
			d.Leader.Store(test.leader)
			if test.asks {
				d.DeferredStart.Store(new(DeferredStart))
			}
			d.Removal.HandleRejection(2, "node 1 was removed")
			if got := d.Removal.Evidence() != nil; got != test.want {
				t.Errorf("it takes itself for removed: %v, want %v", got, test.want)
			}
		})
	}
}

// A peer refuses a node that has left all groups which the peer has begun. When it begins another one, it counts the node as a
// member there. All voters may have taken themselves for removed meanwhile, and then none of them stands for election.
func TestRefusalIsTakenBack(t *testing.T) {
	_, d := newFake(t, 1, 2, 3)
	if err := d.startCore(); err != nil {
		t.Fatal(err)
	}
	d.Removal.HandleRejection(2, "node 1 was removed")
	var asked []uint64
	for range leaderlessRoundsMax {
		asked = d.Removal.PeersToQuery(true)
	}
	if d.Removal.Evidence() == nil || !slices.Equal(asked, []uint64{2, 3}) { // node 3 may know, and take its connections
		t.Errorf("refused by node 2, the node counts as removed: %v, and asks %v", d.Removal.Evidence() != nil, asked)
	}
	d.Removal.provesRemoval(3, 1, true)
	if d.Removal.Evidence() == nil {
		t.Error("the refusal of node 2 ends with the word of node 3, which may have been removed too")
	}
	d.Removal.provesRemoval(2, 1, true)
	if d.Removal.Evidence() != nil {
		t.Error("the node still counts as removed when node 2 takes it for a member")
	}
	d.Removal.Learn(Removal{How: "told", Told: true, Version: 8})
	for range leaderlessRoundsMax {
		asked = d.Removal.PeersToQuery(true)
	}
	if len(asked) > 0 {
		t.Errorf("a node that was told of its removal asks %v", asked)
	}
}
