package drive

import (
	"encoding/binary"
	"slices"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/clusterid"
	"github.com/connectraft/connect/internal/raft/replicaid"
	"github.com/connectraft/connect/internal/test/crashfs"
	"github.com/connectraft/connect/transport"
)

// asker is a group that could not begin by itself.
type asker struct {
	*fake
	repair *DeferredStart
}

// outcome is what has become of an asker.
type outcome string

const (
	waiting   outcome = "the group waits"
	hasBegun  outcome = "the group has begun"
	isRetired outcome = "the replica is retired"
)

// elected is the answer of a peer that has seen an election.
var elected = PeerPosition{Term: 2, Last: 1}

// startAsking starts a group that has to ask its peers.
func startAsking(f *fake, d *Driver) *asker {
	f.t.Helper()
	if asks, err := d.Start(); err != nil || !asks {
		f.t.Fatalf("asks %t, %v", asks, err)
	}
	d.DeferredStart.Store(NewDeferredStart(d))
	return &asker{f, d.DeferredStart.Load()}
}

// newAsker starts node 1 with an empty log.
func newAsker(t *testing.T, first ...uint64) *asker {
	t.Helper()
	return startAsking(newFake(t, first...))
}

func (a *asker) hearFrame(from uint64, kind transport.Kind, payload []byte) {
	a.t.Helper()
	if err := a.group.Node.HandleStartupFrame(a.group, a.group.ID, from, kind, payload); err != nil {
		a.t.Fatal(err)
	}
}

// hear has peers tell how far they are.
func (a *asker) hear(p PeerPosition, from ...uint64) {
	a.t.Helper()
	payload := binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(nil, p.Term), p.Last)
	for _, peer := range from {
		a.hearFrame(peer, KindTerm, append(payload, encode(a.t, p.Members)...))
	}
}

// wait steps the repair once in each of so many ticks, or until the group has begun.
func (a *asker) wait(ticks int) outcome {
	a.t.Helper()
	for range ticks {
		a.group.Node.Peers.now.Add(1)
		if done, err := a.repair.Step(); err != nil {
			a.t.Fatal(err)
		} else if done {
			return hasBegun
		}
	}
	if a.group.Node.Retirement() != nil {
		return isRetired
	}
	return waiting
}

// asked returns what the group sends when a peer asks how far it is.
func (a *asker) asked(by uint64) []transport.Kind {
	a.t.Helper()
	a.sent = nil
	a.hearFrame(by, KindTermRequest, nil)
	return a.sent
}

// propose delivers the proposal of some peers.
func (a *asker) propose(voters []uint64, from ...uint64) {
	a.t.Helper()
	var payload []byte
	for _, id := range voters {
		payload = binary.LittleEndian.AppendUint64(payload, id)
	}
	for _, peer := range from {
		a.hearFrame(peer, KindProposal, payload)
	}
}

func TestHowALaterGroupStarts(t *testing.T) {
	own, other := []uint64{1, 2, 3}, []uint64{1, 2, 3, 4, 5}
	for name, c := range map[string]struct {
		happens func(*asker)
		want    outcome
		voters  []uint64 // nil if the log stays empty
	}{
		"all propose the same voters":          {func(a *asker) { a.propose(own, 2, 3) }, hasBegun, own},
		"one has not started the group":        {func(a *asker) { a.propose(own, 2); a.propose(nil, 3) }, hasBegun, own},
		"one proposes other voters":            {func(a *asker) { a.propose(own, 2); a.propose(other, 3) }, waiting, nil},
		"one is silent":                        {func(a *asker) { a.propose(own, 2, 9) }, waiting, nil},
		"one runs an earlier release":          {func(a *asker) { a.propose(own, 2); a.hear(PeerPosition{}, 2, 3) }, waiting, nil},
		"one has bootstrapped":                 {func(a *asker) { a.hear(PeerPosition{1, 1, voters(own...)}, 2) }, hasBegun, own},
		"one has, with other voters":           {func(a *asker) { a.hear(PeerPosition{1, 1, voters(other...)}, 2) }, hasBegun, other},
		"one has, without this replica":        {func(a *asker) { a.hear(PeerPosition{1, 1, voters(2, 3)}, 2) }, hasBegun, nil},
		"one has had an election":              {func(a *asker) { a.hear(elected, 3) }, hasBegun, nil},
		"the election came after the proposal": {func(a *asker) { a.propose(own, 2, 3); a.hear(elected, 2) }, hasBegun, nil},
	} {
		t.Run(name, func(t *testing.T) {
			a := newAsker(t, own...)
			a.wait(1) // publishes the proposal
			c.happens(a)
			got := a.wait(100)
			if voters := a.group.RaftLog().Mark().ConfState.GetVoters(); got != c.want || !slices.Equal(voters, c.voters) {
				t.Errorf("%s with voters %v; want: %s, %v", got, voters, c.want, c.voters)
			}
		})
	}
}

// Earlier releases log an error for a frame of an unknown kind, and need the position to bootstrap the group.
func TestEarlierReleaseGetsOnlyThePosition(t *testing.T) {
	a := newAsker(t, 1, 2, 3)
	a.wait(1)
	if got := a.asked(2); !slices.Equal(got, []transport.Kind{KindTerm}) {
		t.Errorf("sends %v, want only the position", got)
	}
}

// Otherwise a member of an earlier release that has lost its log would bootstrap a second cluster.
func TestWhoNeverSaysThatNothingHasHappened(t *testing.T) {
	retired := newAsker(t, 1, 2, 3)
	_ = retired.group.Node.Retire(1, errLost)
	f, d := newReplica(t, newDisk, 1, 2, 3)
	if asks, err := d.Start(); asks || err != nil {
		t.Fatalf("a new replica asks: %t, %v", asks, err)
	}
	d.confIsLatest.Store(true)
	for name, a := range map[string]*asker{"is retired": retired,
		"has a hole": startAsking(newDamaged(t, 4)), "is a new replica": {fake: f}} {
		if sent := a.asked(2); slices.Contains(sent, KindTerm) {
			t.Errorf("a node that %s answers", name)
		}
	}
}

// An earlier replica of the member was the founder of a created group. The log of this replica is whole, so it goes on.
func TestCreatedGroupThatHasBegunElsewhereBeginsEmpty(t *testing.T) {
	a := newAsker(t, 1, 2, 3)
	a.group.CreatedAtRuntime = true
	a.hear(elected, 2)
	if got := a.wait(1); got != hasBegun || !a.inbox.Close().start.Status().Empty {
		t.Errorf("%s, want it to begin with an empty replica", got)
	}
}

// founder is a first member with an empty directory. It records the candidates that it has voted for.
type founder struct {
	*fake
	votes []uint64
}

func (f *founder) SendRaft(to, _ uint64, messages []*pb.Message) {
	if slices.ContainsFunc(messages, func(m *pb.Message) bool { return m.GetType() == pb.MsgVoteResp && !m.GetReject() }) {
		f.votes = append(f.votes, to)
	}
}

// votesFor has member 1 hear how far some of the others are, and then asks it for its vote in term 2.
func votesFor(t *testing.T, candidate uint64, first []uint64, told map[uint64]PeerPosition) bool {
	t.Helper()
	f, d := newFake(t, first...)
	member := &founder{fake: f}
	d.Node.Network = member
	a := startAsking(f, d)
	a.wait(1)
	for id, p := range told {
		a.hear(p, id)
		if p.Last == 0 {
			a.propose(first, id)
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

// A first member loses its directory right after it has voted for node 5, whose requests have not reached the others. With another
// vote in the same term two of the five could lead it: 5 with the votes of 1 and 4, and 2 with those of 1 and 3.
func TestFounderThatLostItsVoteDoesNotVoteAgain(t *testing.T) {
	five, begun := []uint64{1, 2, 3, 4, 5}, PeerPosition{Term: bootstrapTerm, Last: 1}
	if !votesFor(t, 5, five, map[uint64]PeerPosition{2: {}, 3: {}, 4: {}, 5: {}}) {
		t.Error("a member of a new cluster does not vote")
	}
	for _, first := range [][]uint64{five, five[:4]} {
		told := map[uint64]PeerPosition{}
		for _, id := range first[1 : len(first)-1] {
			told[id] = begun
		}
		if votesFor(t, 2, first, told) {
			t.Errorf("a member of %d votes again in the same term", len(first))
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
