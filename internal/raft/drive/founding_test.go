package drive

import (
	"encoding/binary"
	"slices"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/transport"
)

// asker is a group that could not begin by itself.
type asker struct {
	*fake
	repair *Startup
}

// outcome is what has become of an asker.
type outcome string

const (
	waiting  outcome = "the group waits"
	hasBegun outcome = "the group has begun"
	isOver   outcome = "the life is over"
)

// elected is the answer of a peer that has seen an election.
var elected = PeerPosition{Term: 2, Last: 1}

// startAsking starts a group that has to ask its peers.
func startAsking(f *fake, d *Driver) *asker {
	f.t.Helper()
	if asks, err := d.Start(); err != nil || !asks {
		f.t.Fatalf("asks %t, %v", asks, err)
	}
	d.Startup.Store(NewStartup(d))
	return &asker{f, d.Startup.Load()}
}

// newAsker starts node 1 with an empty log.
func newAsker(t *testing.T, first ...uint64) *asker {
	t.Helper()
	return startAsking(newFake(t, first...))
}

func (a *asker) hearFrame(from uint64, kind transport.Kind, payload []byte) {
	a.t.Helper()
	if err := a.group.HearStartup(from, kind, payload); err != nil {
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
	if a.group.Node.Ending() != nil {
		return isOver
	}
	return waiting
}

// asked returns what the group sends when a peer asks how far it is.
func (a *asker) asked(by uint64) []transport.Kind {
	a.t.Helper()
	a.sent = nil
	a.hearFrame(by, KindAskTerm, nil)
	return a.sent
}

func TestWhatAnEmptyLogMeans(t *testing.T) {
	for name, c := range map[string]struct {
		happens func(*asker)
		want    outcome
	}{
		"nothing has happened at all others": {func(a *asker) { a.hear(PeerPosition{}, 2); a.hear(PeerPosition{Term: 1, Last: 1}, 3) }, hasBegun},
		"one is silent":                      {func(a *asker) { a.hear(PeerPosition{}, 2, 9) }, waiting},
		"one has seen an election":           {func(a *asker) { a.hear(PeerPosition{}, 2); a.hear(elected, 3) }, isOver},
		"one has seen it in another group":   {func(a *asker) { a.hear(PeerPosition{}, 2); a.hear(PeerPosition{Term: 1}, 3) }, waiting},
		"one has, and the other is silent":   {func(a *asker) { a.hear(elected, 3) }, isOver},
		"a stranger has seen one":            {func(a *asker) { a.hear(PeerPosition{}, 2, 3); a.hear(elected, 9) }, isOver},
		"the election came after the answer": {func(a *asker) { a.hear(PeerPosition{}, 2, 3); a.hear(elected, 2, 3) }, hasBegun},
		"the last answer is on its way": {func(a *asker) {
			a.hear(PeerPosition{}, 2)
			a.wait(100)
			a.hear(elected, 2)
			a.wait(lateTimeouts*a.group.Node.ElectionTicks - 1)
			a.hear(PeerPosition{}, 3)
		}, hasBegun},
		"refused as removed":           {func(a *asker) { a.hear(PeerPosition{}, 2, 3); a.group.HearRefusal(9, "removed") }, isOver},
		"refused by a peer that dials": {func(a *asker) { a.hear(PeerPosition{}, 2, 3); a.refusal, a.dials = "wiped", true }, isOver},
		"refused by a namesake":        {func(a *asker) { a.hear(PeerPosition{}, 2, 3); a.refusal = "wiped" }, waiting},
	} {
		t.Run(name, func(t *testing.T) {
			a := newAsker(t, 1, 2, 3)
			c.happens(a)
			if got := a.wait(100); got != c.want {
				t.Errorf("%s, want: %s", got, c.want)
			}
			if c.want != hasBegun && !a.group.IsNew() {
				t.Error("something was written to the log")
			}
		})
	}
}

// A node that is to join may know of a cluster. A first member waits for it while it is connected, and else for a while.
func TestFounderWaitsForJoiningNodes(t *testing.T) {
	for _, connected := range []bool{false, true} {
		a := newAsker(t, 1, 2)
		n := a.group.Node
		n.Joining, n.JoinTimeouts = []uint64{3}, 5
		a.hear(PeerPosition{}, 2)
		if got := a.wait(5*n.ElectionTicks - 1); got != waiting || len(a.asked(2)) > 0 {
			t.Fatalf("%s, and answers with %v", got, a.sent)
		}
		if connected {
			a.peers = []uint64{2, 3}
			if got := a.wait(100); got != waiting {
				t.Fatalf("node 3 is connected and has not answered: %s", got)
			}
			a.hear(PeerPosition{}, 3)
		}
		if got := a.wait(1); got != hasBegun {
			t.Errorf("node 3 is connected: %t; %s", connected, got)
		}
	}
}

// The peer may begin with this node's answer and hold an election. Its own answer must be on the way by then.
func TestFounderAsksBackBeforeItAnswers(t *testing.T) {
	a := newAsker(t, 1, 2, 3)
	if got := a.asked(2); !slices.Equal(got, []transport.Kind{KindAskTerm, KindTerm}) {
		t.Errorf("sends %v, want a question and then the answer", got)
	}
	a.hear(PeerPosition{}, 2)
	if got := a.asked(2); !slices.Equal(got, []transport.Kind{KindTerm}) {
		t.Errorf("sends %v to a peer that has answered, want only the answer", got)
	}
}

// A founder leaves questions unanswered while it waits for a joining node. Its election may come before they are repeated, and the
// members that asked would then take their directories for lost.
func TestFounderAnswersBeforeItBegins(t *testing.T) {
	a := newAsker(t, 1, 2, 3)
	a.group.Node.Joining, a.peers = []uint64{4}, []uint64{2, 3, 4}
	a.hear(PeerPosition{}, 2, 3)
	if got := a.wait(1); got != waiting || len(a.asked(3)) > 0 {
		t.Fatalf("%s, and answers with %v", got, a.sent)
	}
	a.hear(PeerPosition{}, 4)
	if got := a.wait(1); got != hasBegun || !slices.Equal(a.sent, []transport.Kind{KindTerm, KindTerm, KindTerm}) {
		t.Errorf("%s, and has sent %v; want an answer for each peer", got, a.sent)
	}
}

// Otherwise members that have lost their logs would begin a second cluster with each other.
func TestWhoNeverSaysThatNothingHasHappened(t *testing.T) {
	knows, over, refused := newAsker(t, 1, 2, 3), newAsker(t, 1, 2, 3), newAsker(t, 1, 2, 3)
	knows.hear(elected, 3)
	_ = over.group.Node.EndLife(1, errLost)
	refused.refusal = "wiped"
	f, d := newLife(t, newDisk, 1, 2, 3)
	if asks, err := d.Start(); asks || err != nil {
		t.Fatalf("a later life asks: %t, %v", asks, err)
	}
	d.confIsLatest.Store(true)
	for name, a := range map[string]*asker{"has heard of an election": knows, "is over": over, "is refused": refused,
		"has a hole": startAsking(newDamaged(t, 4)), "is a later life": {fake: f}} {
		if sent := a.asked(2); slices.Contains(sent, KindTerm) {
			t.Errorf("a node that %s answers", name)
		}
	}
}

// An earlier life of the member was the founder of a created group. The log of this life is whole, so it goes on.
func TestCreatedGroupThatHasBegunElsewhereBeginsEmpty(t *testing.T) {
	a := newAsker(t, 1, 2, 3)
	a.group.Created = true
	a.hear(elected, 2)
	if got := a.wait(1); got != hasBegun || !a.inbox.Close().start.Status().Empty {
		t.Errorf("%s, want it to begin with an empty replica", got)
	}
}

// Until a leader calls it, a node that is to join may still be refused, and go on with a later life in the same process.
func TestJoiningNodeBeginsWhenItIsCalled(t *testing.T) {
	called, refused := newAsker(t, 2, 3), newAsker(t, 2, 3)
	for _, a := range []*asker{called, refused} {
		if got := a.wait(100); got != waiting {
			t.Fatalf("before any message: %s", got)
		}
	}
	called.repair.driver.Turn(&Input{messages: []received{{2, &pb.Message{Type: pb.MsgHeartbeat.Enum()}}}})
	refused.refusal, refused.dials = "wiped", true
	if first, second := called.wait(1), refused.wait(1); first != hasBegun || second != isOver {
		t.Errorf("after a message: %s; after a refusal: %s", first, second)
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
	for id, p := range told {
		a.hear(p, id)
	}
	a.wait(100)
	f.Post(Mail{Kind: MailMessages, From: candidate, Messages: []*pb.Message{{Type: pb.MsgVote.Enum(), From: &candidate,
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
