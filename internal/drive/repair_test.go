package drive

import (
	"encoding/binary"
	"sync"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/connectraft/connect/snap"
	"github.com/connectraft/connect/transport"
	"github.com/connectraft/connect/wal"
)

// A joint configuration that a peer knows may have been left since, so those that vote after it
// count: node 1 may have acknowledged what only 4 and 5 have beside it.
func TestEnoughOfAJointConfiguration(t *testing.T) {
	three := &pb.ConfState{Voters: []uint64{1, 2, 3}}
	joint := &pb.ConfState{Voters: []uint64{1, 2, 3, 4, 5}, VotersOutgoing: []uint64{1, 2, 3}}
	five := &pb.ConfState{Voters: []uint64{1, 2, 3, 4, 5}}
	for _, test := range []struct {
		name    string
		members []*pb.ConfState
		answers []uint64
		want    bool
	}{
		{"one of three", []*pb.ConfState{three}, []uint64{2}, false},
		{"two of three", []*pb.ConfState{three}, []uint64{2, 3}, true},
		{"the old half of a joint one", []*pb.ConfState{three, joint}, []uint64{2, 3}, false},
		{"the new half of a joint one", []*pb.ConfState{joint}, []uint64{2, 4, 5}, true},
		{"both halves", []*pb.ConfState{three, joint}, []uint64{2, 3, 4}, true},
		{"behind the joint one", []*pb.ConfState{three, five}, []uint64{2, 3}, false},
		{"itself does not count", []*pb.ConfState{three}, []uint64{1, 2}, false},
		{"nobody known", []*pb.ConfState{{}}, []uint64{2, 3}, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			has := map[uint64]bool{}
			for _, id := range test.answers {
				has[id] = true
			}
			got := MeetsQuorums(test.members, 1, func(id uint64) bool { return has[id] })
			if got != test.want {
				t.Errorf("enough: %v, want %v", got, test.want)
			}
		})
	}
}

// All who vote beside node 1 have told one and the same configuration with node 1 in it: then there is
// none that it could be part of and nobody tells.
func TestAllVotersTellOneConfiguration(t *testing.T) {
	three := &pb.ConfState{Voters: []uint64{1, 2, 3}}
	again := &pb.ConfState{Voters: []uint64{3, 1, 2}}
	four := &pb.ConfState{Voters: []uint64{1, 2, 3, 4}}
	joint := &pb.ConfState{Voters: []uint64{1, 2, 4}, VotersOutgoing: []uint64{1, 2, 3}}
	learns := &pb.ConfState{Voters: []uint64{2, 3}, Learners: []uint64{1}}
	without := &pb.ConfState{Voters: []uint64{2, 3}}
	alone := &pb.ConfState{Voters: []uint64{1}, Learners: []uint64{2}}
	for _, test := range []struct {
		name string
		told map[uint64]*pb.ConfState
		of   *pb.ConfState
		want bool
	}{
		{"all", map[uint64]*pb.ConfState{2: three, 3: again}, three, true},
		{"one is missing", map[uint64]*pb.ConfState{2: three}, three, false},
		{"one tells of nobody", map[uint64]*pb.ConfState{2: three, 3: nil}, three, false},
		{"one knows another", map[uint64]*pb.ConfState{2: three, 3: four, 4: four}, three, false},
		{"one of another is behind", map[uint64]*pb.ConfState{2: three, 3: four, 4: four}, four, false},
		{"who has left counts no more", map[uint64]*pb.ConfState{2: three, 3: three, 4: four}, three, true},
		{"a joint one needs both halves", map[uint64]*pb.ConfState{2: joint, 4: joint}, joint, false},
		{"both halves", map[uint64]*pb.ConfState{2: joint, 3: joint, 4: joint}, joint, true},
		{"a learner", map[uint64]*pb.ConfState{2: learns, 3: learns}, learns, true},
		{"no member", map[uint64]*pb.ConfState{2: without, 3: without}, without, false},
		{"nobody else votes", map[uint64]*pb.ConfState{2: alone}, alone, false},
		{"nobody known", map[uint64]*pb.ConfState{2: nil}, nil, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			told := map[uint64]Position{}
			for id, members := range test.told {
				told[id] = Position{Term: 2, Last: 9, Members: members}
			}
			if got := allTell(told, test.of, 1); got != test.want {
				t.Errorf("all tell: %v, want %v", got, test.want)
			}
		})
	}
}

// An answer that comes in while a node decides does not count for that decision: it may be the last one that was missing,
// and tell that the cluster has begun.
func TestAnswerThatComesInMeanwhileIsNotCounted(t *testing.T) {
	_, d := newFake(t, 1, 2, 3)
	d.New.Store(true)
	r := NewRepair(d)
	early := map[uint64]Position{2: {Term: 1, Last: 1}}
	always := func(Position) bool { return true }
	r.terms.add(2, early[2], always)
	r.terms.add(3, Position{Term: 5, Last: 9}, always)
	if fence, ok := r.verdict(early, r.knowsBegun(early)); ok {
		t.Errorf("starts above term %d on the answer of node 2 alone", fence)
	}
	if fence, ok := r.verdict(r.Told(), r.knowsBegun(r.Told())); !ok || fence != 5 {
		t.Errorf("starts (%v) above term %d, want above term 5", ok, fence)
	}
}

// All peers are asked for the entries of a hole. What they send when the group has begun does not stay in memory.
func TestLateEntriesAreDropped(t *testing.T) {
	f, d := newFake(t, 1)
	r := NewRepair(d)
	d.Repair.Store(r)
	answer, err := encodeEntries(&changingLog{}, 5, 5)
	if err != nil {
		t.Fatal(err)
	}
	hear := func(peer uint64) {
		t.Helper()
		if err := d.HearRepair(peer, KindEntries, answer); err != nil {
			t.Fatal(err)
		}
	}
	hear(2)
	if len(r.entries.get()) != 1 {
		t.Fatal("the answer of node 2 is not there")
	}
	if _, err := d.Start(); err != nil {
		t.Fatal(err)
	}
	hear(3)
	if n := len(r.entries.get()); n != 0 {
		t.Errorf("%d answers stay (%v)", n, f.told())
	}
}

// termAnswers keeps the oldest term that was told, as how far it was below that in which the members were committed.
type termAnswers struct {
	*fake
	short uint64
}

func (a *termAnswers) Send(_, _ uint64, _ transport.Kind, payload []byte) error {
	term, members := binary.LittleEndian.Uint64(payload), &pb.ConfState{}
	if err := proto.Unmarshal(payload[16:], members); err != nil {
		return err
	}
	if committed := members.GetVoters()[0]; committed > term {
		a.short = max(a.short, committed-term)
	}
	return nil
}

// While members and terms change, a peer that repairs its log is told a term that is not older than the members: see the
// second rule of quorum.go.
func TestTermIsNotOlderThanTheMembers(t *testing.T) {
	f, d := newFake(t, 1)
	answers := &termAnswers{fake: f}
	d.Node.Network = answers
	d.Term.Store(1)
	d.conf.Store(&pb.ConfState{Voters: []uint64{1}})
	d.settled.Store(true)
	d.New.Store(false)
	d.Begun.Store(true)
	var loop sync.WaitGroup
	done := make(chan struct{})
	loop.Go(func() {
		for term := uint64(2); ; term++ { // as the event loop does, the voter stands for the term of the change
			select {
			case <-done:
				return
			default:
				d.Term.Store(term)
				d.conf.Store(&pb.ConfState{Voters: []uint64{term}})
			}
		}
	})
	for range 50_000 {
		if err := d.serveTerm(2); err != nil {
			t.Fatal(err)
		}
	}
	close(done)
	loop.Wait()
	if answers.short != 0 {
		t.Errorf("a term is told that is %d below that of the members", answers.short)
	}
}

// changingLog gives one entry at a time, and has another leader's entries at each look.
type changingLog struct{ term uint64 }

func (l *changingLog) Entries(lo, _, _ uint64) ([]*pb.Entry, error) {
	l.term++
	return []*pb.Entry{{Index: &lo, Term: new(l.term)}}, nil
}

// Entries that a log does not give at once may be replaced before the rest is read.
func TestEntriesForAPeerAreOfOneMoment(t *testing.T) {
	if b, err := encodeEntries(&changingLog{}, 5, 6); err == nil {
		_, entries, _ := decodeEntries(b)
		t.Errorf("answers with a mixture: %v", entries)
	}
	if _, err := encodeEntries(&changingLog{}, 5, 5); err != nil {
		t.Errorf("does not answer with what the log gives at once: %v", err)
	}
}

// While a damaged group waits for a snapshot of a peer, the others go on: what the snapshot has brought into the log may
// be of a higher term than the peers had told before.
func TestFencedGroupBeginsAboveTheTermOfItsSnapshot(t *testing.T) {
	f, d := newFake(t, 1, 2, 3)
	const told, later = 9, 9 + 2*unseenTerms
	if err := f.Append(wal.Update{Group: 1, State: &wal.State{Term: later, Commit: 1},
		Mark: &wal.Mark{Index: 1, Term: later, ConfState: &pb.ConfState{Voters: []uint64{1, 2, 3}}}}); err != nil {
		t.Fatal(err)
	}
	if err := d.begin(told); err != nil {
		t.Fatal(err)
	}
	if term := d.Wal().State().Term; term <= later {
		t.Errorf("begins in term %d, want one above %d", term, later)
	}
}

// A group that has to write down its fence while the disk is full begins when there is room.
func TestFencedGroupWaitsForRoom(t *testing.T) {
	f, d := newFake(t, 1, 2, 3)
	r := NewRepair(d)
	r.known, r.fence, f.full = true, 9, true
	for range 3 * askAgainTicks {
		if done, err := r.Step(); done || err != nil || d.Fenced.Load() {
			t.Fatalf("with a full disk: done %t, %v, fenced %t", done, err, d.Fenced.Load())
		}
	}
	f.full = false
	for range askAgainTicks {
		if _, err := r.Step(); err != nil {
			t.Fatal(err)
		}
	}
	if done, err := r.Step(); err != nil || !done && !d.Begun.Load() || !d.Fenced.Load() {
		t.Errorf("with room again: done %t, %v, begun %t, fenced %t", done, err, d.Begun.Load(), d.Fenced.Load())
	}
}

// TestPeersAreNotAskedAgainForTheirAnswers checks that answers do not count as time. Otherwise a node that waits for one member
// would ask all others again as fast as they answer.
func TestPeersAreNotAskedAgainForTheirAnswers(t *testing.T) {
	f, d := newFake(t, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12)
	if asks, err := d.Start(); err != nil || !asks {
		t.Fatalf("asks %t, %v", asks, err)
	}
	r := NewRepair(d)
	d.Repair.Store(r)
	for range 10 * 11 { // one tick, in which 10 members answer each question at once, and the last one never does
		if _, err := r.Step(); err != nil {
			t.Fatal(err)
		}
	}
	if len(f.sent) != 11 {
		t.Errorf("%d questions were sent in one tick, want 11", len(f.sent))
	}
	for range askAgainTicks {
		d.Node.Peers.now.Add(1)
		if _, err := r.Step(); err != nil {
			t.Fatal(err)
		}
	}
	if len(f.sent) != 22 {
		t.Errorf("%d questions were sent after %d ticks, want 22", len(f.sent), askAgainTicks)
	}
}

// The only voter of a group that also has a learner has lost the end of its log. It asks the learner, which cannot know what is
// missing, and says so instead of waiting without a word.
func TestOnlyVoterBesideALearner(t *testing.T) {
	members := &pb.ConfState{Voters: []uint64{1}, Learners: []uint64{2}}
	f, d := newFake(t, 1)
	if err := f.Append(wal.Update{Group: 1, State: &wal.State{Term: 4, Commit: 7},
		Mark: &wal.Mark{Index: 7, Term: 4, ConfState: members}}); err != nil {
		t.Fatal(err)
	}
	if err := d.Node.Wal().Fence(1); err != nil {
		t.Fatal(err)
	}
	if asks, err := d.Start(); err != nil || !asks {
		t.Fatalf("asks %t, %v", asks, err)
	}
	r := NewRepair(d)
	r.terms.add(2, Position{Term: 4, Last: 9, Members: members}, func(Position) bool { return true })
	for range 3 * askAgainTicks {
		if done, err := r.Step(); done || err != nil {
			t.Fatalf("done %t, %v", done, err)
		}
	}
	if w := r.Waits(); !w.OnlyVoter || len(w.Missing) != 0 {
		t.Errorf("the group waits for %+v", w)
	}
	members.Voters = append(members.Voters, 2) // it was promoted meanwhile
	if r.Waits().OnlyVoter {
		t.Error("the other voter does not count")
	}
}

// Node 2 led before node 1 was added, and still has what it could not commit since. Its log is longer than those of the others, and
// its members are not those of today: node 1 must not take itself for removed.
func TestLongerLogDoesNotTellNewerMembers(t *testing.T) {
	now := &pb.ConfState{Voters: []uint64{1, 2, 3, 4, 5}}
	for _, c := range []struct {
		name    string
		others  *pb.ConfState // as nodes 3 to 5 tell
		node2   Position
		removed bool
	}{
		{"added since", now, Position{Term: 5, Last: 100, Members: &pb.ConfState{Voters: []uint64{2, 3, 4, 5}}}, false},
		{"removed since", &pb.ConfState{Voters: []uint64{2, 3, 4, 5}}, Position{Term: 5, Last: 100, Members: now}, true},
	} {
		_, d := newFake(t, 1, 2, 3, 4, 5)
		if err := d.Node.Wal().Fence(1); err != nil {
			t.Fatal(err)
		}
		d.New.Store(false)
		r, others := NewRepair(d), Position{Term: 6, Last: 90, Members: c.others}
		told := map[uint64]Position{2: c.node2, 3: others, 4: others, 5: others}
		if _, begins := r.verdict(told, r.knowsBegun(told)); begins == c.removed || (d.Gone() != nil) != c.removed {
			t.Errorf("%s: the node begins: %t; it counts as removed: %t", c.name, begins, d.Gone() != nil)
		}
	}
}

// Node 9 was replaced long ago, and still runs. The members that it tells of were replaced since, too, and are gone.
func TestPeerThatWasLeftBehindHoldsNothingUp(t *testing.T) {
	now := &pb.ConfState{Voters: []uint64{1, 2, 3, 4, 5}}
	_, d := newFake(t, 1, 6, 7, 8, 9)
	d.Snapshots.Store = &memSnapshots{list: []snap.Manifest{{Meta: snap.Meta{Index: 80, ConfState: now}}}}
	r, member := NewRepair(d), Position{Term: 6, Last: 90, Members: now}
	d.New.Store(false)
	for last, want := range map[uint64]bool{10: true, 80: false} {
		told := map[uint64]Position{2: member, 3: member, 4: member,
			9: {Term: 2, Last: last, Members: &pb.ConfState{Voters: []uint64{1, 2, 6, 7, 8}}}}
		if _, begins := r.verdict(told, true); begins != want {
			t.Errorf("the log of node 9 ends at %d: begins %t, waits for %v", last, begins, r.missingOf(told, true))
		}
	}
}

// Node 9 was replaced before node 1 was added, and still runs. When it answers first, node 1 must not take itself for removed.
func TestPeerThatWasLeftBehindDoesNotTellOfARemoval(t *testing.T) {
	now := &pb.ConfState{Voters: []uint64{1, 2, 3}}
	_, d := newFake(t, 1, 2, 3)
	d.Snapshots.Store = &memSnapshots{list: []snap.Manifest{{Meta: snap.Meta{Index: 80, ConfState: now}}}}
	r := NewRepair(d)
	d.New.Store(false)
	told := map[uint64]Position{9: {Term: 7, Last: 50, Members: &pb.ConfState{Voters: []uint64{2, 3, 9}}}}
	if _, begins := r.verdict(told, true); begins || d.Gone() != nil {
		t.Errorf("begins %t; it counts as removed: %v", begins, d.Gone())
	}
	told[2] = Position{Term: 7, Last: 90, Members: &pb.ConfState{Voters: []uint64{2, 3}}}
	if _, begins := r.verdict(told, true); begins || d.Gone() == nil {
		t.Errorf("begins %t, and does not hear that it was removed since", begins)
	}
}
