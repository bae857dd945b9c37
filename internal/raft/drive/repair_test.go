package drive

import (
	"encoding/binary"
	"slices"
	"sync"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/connectraft/connect/transport"
)

// All peers are asked for the entries of a hole. What they send when the group has begun does not stay in memory.
func TestLateEntriesAreDropped(t *testing.T) {
	f, d := newFake(t, 1)
	r := NewDeferredStart(d)
	d.DeferredStart.Store(r)
	answer, err := encodeEntries(&changingLog{}, 5, 5)
	if err != nil {
		t.Fatal(err)
	}
	hear := func(peer uint64) {
		t.Helper()
		if err := d.Node.HandleStartupFrame(d.Group, d.ID, peer, KindEntries, answer); err != nil {
			t.Fatal(err)
		}
	}
	hear(2)
	if len(r.entries.Get()) != 1 {
		t.Fatal("the answer of node 2 is not there")
	}
	if _, err := d.Start(); err != nil {
		t.Fatal(err)
	}
	hear(3)
	if n := len(r.entries.Get()); n != 0 {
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

// While members and terms change, a peer that repairs its log is told a term that is not older than the members.
// Earlier releases count on that.
func TestTermIsNotOlderThanTheMembers(t *testing.T) {
	f, d := newFake(t, 1)
	answers := &termAnswers{fake: f}
	d.Node.Network = answers
	d.Term.Store(1)
	d.conf.Store(&pb.ConfState{Voters: []uint64{1}})
	d.confIsLatest.Store(true)
	d.NeedsVoterConfirmation.Store(false)
	d.Started.Store(true)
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

// TestPeersAreNotAskedAgainForTheirAnswers checks that answers do not count as time. Otherwise a node that waits for one member
// would ask all others again as fast as they answer.
func TestPeersAreNotAskedAgainForTheirAnswers(t *testing.T) {
	f, d := newFake(t, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12)
	f.peers = d.InitialMembers[1:]
	if asks, err := d.Start(); err != nil || !asks {
		t.Fatalf("asks %t, %v", asks, err)
	}
	r := NewDeferredStart(d)
	d.DeferredStart.Store(r)
	for range 10 * 11 { // one tick, in which 10 members answer each question at once, and the last one never does
		if _, err := r.Step(); err != nil {
			t.Fatal(err)
		}
	}
	if len(f.sent) != 11 {
		t.Errorf("%d questions were sent in one tick, want 11", len(f.sent))
	}
	for range retryTicks {
		d.Node.Peers.now.Add(1)
		if _, err := r.Step(); err != nil {
			t.Fatal(err)
		}
	}
	if len(f.sent) != 22 {
		t.Errorf("%d questions were sent after %d ticks, want 22", len(f.sent), retryTicks)
	}
}

// A group that has to write to its log while the disk is full begins when there is room.
func TestGroupWaitsForRoomToBegin(t *testing.T) {
	a := newAsker(t, 1, 2, 3)
	a.full = true
	a.hear(PeerPosition{1, 1, voters(1, 2, 3)}, 2)
	if a.wait(3*retryTicks) != waiting {
		t.Fatal("the group does not wait while the disk is full")
	}
	a.full = false
	if a.wait(retryTicks+1) != hasBegun {
		t.Error("the group does not begin when there is room")
	}
}

// A member with a hole knows its promises, so it keeps its log if one peer has the entries. It ends when a majority has not.
func TestHoleIsFilledOrRetiresTheReplica(t *testing.T) {
	for name, c := range map[string]struct {
		cannot []uint64
		can    uint64
		want   outcome
	}{
		"one peer is enough":         {nil, 2, hasBegun},
		"also after one that cannot": {[]uint64{2}, 3, hasBegun},
		"a minority cannot":          {[]uint64{2}, 0, waiting},
		"strangers do not count":     {[]uint64{2, 8, 9}, 0, waiting},
		"a majority cannot":          {[]uint64{2, 3}, 0, isRetired},
	} {
		t.Run(name, func(t *testing.T) {
			f, d := newDamaged(t, 4)
			a := startAsking(f, d)
			a.wait(1)
			damage := d.RaftLog().Corruption()
			for _, peer := range c.cannot {
				a.hearFrame(peer, KindEntries, append(binary.LittleEndian.AppendUint64(nil, damage.FirstIndex), 0))
			}
			if c.can != 0 {
				_, whole := newDamaged(t, 0)
				entries, err := encodeEntries(whole.RaftLog(), damage.FirstIndex, damage.Resume)
				if err != nil {
					t.Fatal(err)
				}
				a.hearFrame(c.can, KindEntries, entries)
			}
			if got := a.wait(100); got != c.want {
				t.Errorf("%s, want: %s", got, c.want)
			}
		})
	}
}

// Node 2 led an earlier term, and still has what it could not commit. Its log is longer than that of node 3, but its members are
// not those of today.
func TestLongerLogDoesNotTellNewerMembers(t *testing.T) {
	a := startAsking(newDamaged(t, 4))
	a.hear(PeerPosition{Term: 5, Last: 100, Members: voters(1, 2, 3, 7)}, 2)
	a.hear(PeerPosition{Term: 6, Last: 90, Members: voters(1, 2, 3, 4, 5)}, 3)
	if w := a.repair.Awaited(); !slices.Equal(w.Missing, []uint64{4, 5}) {
		t.Errorf("the group waits for %v, want 4 and 5", w.Missing)
	}
}
