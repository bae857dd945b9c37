package drive

import (
	"encoding/binary"
	"slices"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/identity/clusterid"
	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/internal/system/crashfs"
	"github.com/connectraft/connect/transport"
)

// startingGroup is a group that must query its peers before it can start.
type startingGroup struct {
	*fake
	repair *DeferredStart
}

// outcome is the state of a startingGroup after waiting.
type outcome string

const (
	waiting    outcome = "waiting"
	hasStarted outcome = "started"
	isRetired  outcome = "retired"
)

// elected is the response of a peer that has seen an election.
var elected = PeerPosition{Term: 2, Last: 1}

// startDeferred starts a group that must query its peers first.
func startDeferred(f *fake, d *Driver) *startingGroup {
	f.t.Helper()
	if deferred, err := d.Start(); err != nil || !deferred {
		f.t.Fatalf("Start() = %t, %v; want a deferred start", deferred, err)
	}
	d.DeferredStart.Store(NewDeferredStart(d))
	return &startingGroup{f, d.DeferredStart.Load()}
}

// newStartingGroup starts node 1 with an empty log.
func newStartingGroup(t *testing.T, initial ...uint64) *startingGroup {
	t.Helper()
	return startDeferred(newFake(t, initial...))
}

func (a *startingGroup) receiveFrame(from uint64, kind transport.Kind, payload []byte) {
	a.t.Helper()
	if err := a.group.Node.HandleStartupFrame(a.group, a.group.ID, from, kind, payload); err != nil {
		a.t.Fatal(err)
	}
}

// receivePosition delivers position p from each of the given peers.
func (a *startingGroup) receivePosition(p PeerPosition, from ...uint64) {
	a.t.Helper()
	payload := binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(nil, p.Term), p.Last)
	for _, peer := range from {
		a.receiveFrame(peer, KindTerm, append(payload, encode(a.t, p.Members)...))
	}
}

// wait steps the deferred start once per tick, until the group starts or the ticks have elapsed.
func (a *startingGroup) wait(ticks int) outcome {
	a.t.Helper()
	for range ticks {
		a.group.Node.Peers.now.Add(1)
		if done, err := a.repair.Step(); err != nil {
			a.t.Fatal(err)
		} else if done {
			return hasStarted
		}
	}
	if a.group.Node.Retirement() != nil {
		return isRetired
	}
	return waiting
}

// requestPosition delivers a peer's position request, and returns the kinds of frames sent in response.
func (a *startingGroup) requestPosition(by uint64) []transport.Kind {
	a.t.Helper()
	a.sent = nil
	a.receiveFrame(by, KindTermRequest, nil)
	return a.sent
}

// propose delivers a proposal of the initial voters from each of the given peers.
func (a *startingGroup) propose(voters []uint64, from ...uint64) {
	a.t.Helper()
	var payload []byte
	for _, id := range voters {
		payload = binary.LittleEndian.AppendUint64(payload, id)
	}
	for _, peer := range from {
		a.receiveFrame(peer, KindProposal, payload)
	}
}

func TestStartOfGroupWithEmptyLog(t *testing.T) {
	own, other := []uint64{1, 2, 3}, []uint64{1, 2, 3, 4, 5}
	for name, c := range map[string]struct {
		events func(*startingGroup)
		want   outcome
		voters []uint64 // nil if the log stays empty
	}{
		"all propose the same voters":      {func(a *startingGroup) { a.propose(own, 2, 3) }, hasStarted, own},
		"a peer has not started the group": {func(a *startingGroup) { a.propose(own, 2); a.propose(nil, 3) }, hasStarted, own},
		"a peer proposes other voters":     {func(a *startingGroup) { a.propose(own, 2); a.propose(other, 3) }, waiting, nil},
		"a peer is silent":                 {func(a *startingGroup) { a.propose(own, 2, 9) }, waiting, nil},
		"a peer runs an earlier release": {func(a *startingGroup) { a.propose(own, 2); a.receivePosition(PeerPosition{}, 2, 3) },
			waiting, nil},
		"a peer has bootstrapped": {func(a *startingGroup) { a.receivePosition(PeerPosition{1, 1, voters(own...)}, 2) },
			hasStarted, own},
		"bootstrapped with other voters":       {func(a *startingGroup) { a.receivePosition(PeerPosition{1, 1, voters(other...)}, 2) }, hasStarted, other},
		"bootstrapped without this replica":    {func(a *startingGroup) { a.receivePosition(PeerPosition{1, 1, voters(2, 3)}, 2) }, hasStarted, nil},
		"a peer has seen an election":          {func(a *startingGroup) { a.receivePosition(elected, 3) }, hasStarted, nil},
		"the election came after the proposal": {func(a *startingGroup) { a.propose(own, 2, 3); a.receivePosition(elected, 2) }, hasStarted, nil},
	} {
		t.Run(name, func(t *testing.T) {
			a := newStartingGroup(t, own...)
			a.wait(1) // publishes the proposal
			c.events(a)
			got := a.wait(100)
			if voters := a.group.RaftLog().Mark().ConfState.GetVoters(); got != c.want || !slices.Equal(voters, c.voters) {
				t.Errorf("state = %s, voters = %v; want %s, %v", got, voters, c.want, c.voters)
			}
		})
	}
}

// A peer that repairs its log needs no proposal.
func TestPlainTermRequestGetsOnlyThePosition(t *testing.T) {
	a := newStartingGroup(t, 1, 2, 3)
	a.wait(1)
	if got := a.requestPosition(2); !slices.Equal(got, []transport.Kind{KindTerm}) {
		t.Errorf("sent frames = %v, want only the position", got)
	}
}

// A replica that may have lost data must not report its log position, on which its peers rely.
func TestReplicaWithLostDataReportsNoPosition(t *testing.T) {
	retired := newStartingGroup(t, 1, 2, 3)
	_ = retired.group.Node.Retire(1, errLost)
	for name, a := range map[string]*startingGroup{"is retired": retired,
		"has a log gap": startDeferred(newCorrupted(t, 4))} {
		if sent := a.requestPosition(2); slices.Contains(sent, KindTerm) {
			t.Errorf("a node that %s reported its position", name)
		}
	}
}

// A previous replica of this member bootstrapped a group that was created at runtime. This replica's WAL is intact, so it is not retired.
func TestGroupBootstrappedElsewhereStartsEmpty(t *testing.T) {
	a := newStartingGroup(t, 1, 2, 3)
	a.group.CreatedAtRuntime = true
	a.receivePosition(elected, 2)
	if got := a.wait(1); got != hasStarted || !a.inbox.Close().start.Status().Empty {
		t.Errorf("state = %s, want started with an empty replica", got)
	}
}

// initialMember is an initial member with an empty directory. It records the candidates that it has voted for.
type initialMember struct {
	*fake
	votes []uint64
}

func (f *initialMember) SendRaft(to, _ uint64, messages []*pb.Message) {
	if slices.ContainsFunc(messages, func(m *pb.Message) bool { return m.GetType() == pb.MsgVoteResp && !m.GetReject() }) {
		f.votes = append(f.votes, to)
	}
}

// votesFor delivers some peers' positions to member 1, and reports whether it then votes for candidate in term 2.
func votesFor(t *testing.T, candidate uint64, initial []uint64, positions map[uint64]PeerPosition) bool {
	t.Helper()
	f, d := newFake(t, initial...)
	member := &initialMember{fake: f}
	d.Node.Network = member
	a := startDeferred(f, d)
	a.wait(1)
	for id, p := range positions {
		a.receivePosition(p, id)
		if p.Last == 0 {
			a.propose(initial, id)
		}
	}
	a.wait(100)
	f.Post(Event{Kind: EventMessages, From: candidate, Messages: []*pb.Message{{Type: pb.MsgVote.Enum(), From: &candidate,
		To: new(uint64(1)), Term: new(uint64(2)), Index: new(uint64(1)), LogTerm: new(uint64(1))}}})
	c := &testMember{fake: f, Driver: d}
	c.work()
	c.persist()
	return slices.Contains(member.votes, candidate)
}

// An initial member loses its directory right after voting for node 5, whose requests have not reached the others. A second vote
// in the same term could elect two leaders: node 5 with the votes of 1 and 4, and node 2 with the votes of 1 and 3.
func TestInitialMemberThatLostItsVoteDoesNotVoteAgain(t *testing.T) {
	five, bootstrapped := []uint64{1, 2, 3, 4, 5}, PeerPosition{Term: bootstrapTerm, Last: 1}
	if !votesFor(t, 5, five, map[uint64]PeerPosition{2: {}, 3: {}, 4: {}, 5: {}}) {
		t.Error("a member of a new cluster did not grant its vote")
	}
	for _, initial := range [][]uint64{five, five[:4]} {
		positions := map[uint64]PeerPosition{}
		for _, id := range initial[1 : len(initial)-1] {
			positions[id] = bootstrapped
		}
		if votesFor(t, 2, initial, positions) {
			t.Errorf("cluster of %d: the member voted twice in the same term", len(initial))
		}
	}
}

func TestEmptyReplicaVotesOnlyWithAUniqueID(t *testing.T) {
	derived, random := clusterid.Derive("test", ""), clusterid.ID{Name: "test", UUID: clusterid.NewUUID("random")}
	for name, c := range map[string]struct {
		cluster clusterid.ID
		replica uint64
		want    bool
	}{
		"initial member":                       {random, 1, true},
		"initial member of a restored cluster": {derived, 1, false},
		"later member of a restored cluster":   {derived, replicaid.New(1, 1<<20), true},
		"large member ID":                      {random, replicaid.RandomMemberMax + 1, false},
	} {
		_, d := newFake(t, 1, 2, 3)
		d.Group.ID, d.Node.Member = 2, replicaid.Member(c.replica)
		d.Node.SetLog(openLog(t, logOptions(crashfs.NewMem(), c.replica)), c.cluster, clusterid.Record{})
		if got := d.Startup.votesWhileEmpty(); got != c.want {
			t.Errorf("%s: votes while empty = %t, want %t", name, got, c.want)
		}
	}
}
