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

// Missing entries are requested from all peers. Responses that arrive after the group has started are not retained.
func TestLateEntriesAreDropped(t *testing.T) {
	f, d := newFake(t, 1)
	r := NewDeferredStart(d)
	d.DeferredStart.Store(r)
	response, err := encodeEntries(&changingLog{}, 5, 5)
	if err != nil {
		t.Fatal(err)
	}
	receive := func(peer uint64) {
		t.Helper()
		if err := d.Node.HandleStartupFrame(d.Group, d.ID, peer, KindEntries, response); err != nil {
			t.Fatal(err)
		}
	}
	receive(2)
	if len(r.entries.Get()) != 1 {
		t.Fatal("the response of node 2 was not stored")
	}
	if _, err := d.Start(); err != nil {
		t.Fatal(err)
	}
	receive(3)
	if n := len(r.entries.Get()); n != 0 {
		t.Errorf("%d responses are retained, want 0 (events: %v)", n, f.takeEvents())
	}
}

// termRecorder records the largest amount by which a reported term lags behind the term that committed the reported membership.
type termRecorder struct {
	*fake
	maxLag uint64
}

func (a *termRecorder) Send(_, _ uint64, _ transport.Kind, payload []byte) error {
	term, members := binary.LittleEndian.Uint64(payload), &pb.ConfState{}
	if err := proto.Unmarshal(payload[16:], members); err != nil {
		return err
	}
	if committed := members.GetVoters()[0]; committed > term {
		a.maxLag = max(a.maxLag, committed-term)
	}
	return nil
}

// While membership and term change concurrently, the term sent to a repairing peer is never older than the membership. Earlier
// releases rely on this.
func TestReportedTermIsNotOlderThanMembership(t *testing.T) {
	f, d := newFake(t, 1)
	recorder := &termRecorder{fake: f}
	d.Node.Network = recorder
	d.Term.Store(1)
	d.conf.Store(&pb.ConfState{Voters: []uint64{1}})
	d.confIsLatest.Store(true)
	d.NeedsVoterConfirmation.Store(false)
	d.Started.Store(true)
	var loop sync.WaitGroup
	done := make(chan struct{})
	loop.Go(func() {
		for term := uint64(2); ; term++ { // same order as the event loop; the voter ID encodes the term of the change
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
	if recorder.maxLag != 0 {
		t.Errorf("the reported term lags the membership by %d, want 0", recorder.maxLag)
	}
}

// changingLog returns one entry per call, each time from a new term.
type changingLog struct{ term uint64 }

func (l *changingLog) Entries(lo, _, _ uint64) ([]*pb.Entry, error) {
	l.term++
	return []*pb.Entry{{Index: &lo, Term: new(l.term)}}, nil
}

// If entries need several reads, the log may be overwritten in between, so they must not be sent.
func TestEntriesForAPeerAreReadAtomically(t *testing.T) {
	if b, err := encodeEntries(&changingLog{}, 5, 6); err == nil {
		_, entries, _ := decodeEntries(b)
		t.Errorf("encodeEntries mixed entries from several reads: %v", entries)
	}
	if _, err := encodeEntries(&changingLog{}, 5, 5); err != nil {
		t.Errorf("encodeEntries with a single read: %v", err)
	}
}

// Responses must not advance the retry timer. Otherwise a node that waits for one member would query the others as fast as they respond.
func TestResponsesDoNotTriggerRetries(t *testing.T) {
	f, d := newFake(t, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12)
	f.peers = d.InitialMembers[1:]
	if deferred, err := d.Start(); err != nil || !deferred {
		t.Fatalf("Start() = %t, %v; want a deferred start", deferred, err)
	}
	r := NewDeferredStart(d)
	d.DeferredStart.Store(r)
	for range 10 * 11 { // within one tick, 10 members respond to each request immediately, and one never does
		if _, err := r.Step(); err != nil {
			t.Fatal(err)
		}
	}
	if len(f.sent) != 11 {
		t.Errorf("%d requests were sent in one tick, want 11", len(f.sent))
	}
	for range retryTicks {
		d.Node.Peers.now.Add(1)
		if _, err := r.Step(); err != nil {
			t.Fatal(err)
		}
	}
	if len(f.sent) != 22 {
		t.Errorf("%d requests were sent after %d ticks, want 22", len(f.sent), retryTicks)
	}
}

// A group that must write to its log while the disk is full starts once space is available.
func TestGroupStartWaitsForDiskSpace(t *testing.T) {
	a := newStartingGroup(t, 1, 2, 3)
	a.full = true
	a.receivePosition(PeerPosition{1, 1, voters(1, 2, 3)}, 2)
	if a.wait(3*retryTicks) != waiting {
		t.Fatal("the group does not wait while the disk is full")
	}
	a.full = false
	if a.wait(retryTicks+1) != hasStarted {
		t.Error("the group did not start after space was freed")
	}
}

// A replica with a hole in its log has not lost its votes, so it keeps the log if any peer has the entries. It is retired if a
// quorum lacks them.
func TestHoleIsFilledOrRetiresTheReplica(t *testing.T) {
	for name, c := range map[string]struct {
		lacking []uint64
		source  uint64
		want    outcome
	}{
		"one peer is enough":              {nil, 2, hasStarted},
		"the second peer has the entries": {[]uint64{2}, 3, hasStarted},
		"a minority lacks the entries":    {[]uint64{2}, 0, waiting},
		"non-members do not count":        {[]uint64{2, 8, 9}, 0, waiting},
		"a quorum lacks the entries":      {[]uint64{2, 3}, 0, isRetired},
	} {
		t.Run(name, func(t *testing.T) {
			f, d := newCorrupted(t, 4)
			a := startDeferred(f, d)
			a.wait(1)
			corruption := d.RaftLog().Corruption()
			for _, peer := range c.lacking {
				a.receiveFrame(peer, KindEntries, append(binary.LittleEndian.AppendUint64(nil, corruption.FirstIndex), 0))
			}
			if c.source != 0 {
				_, intact := newCorrupted(t, 0)
				entries, err := encodeEntries(intact.RaftLog(), corruption.FirstIndex, corruption.Resume)
				if err != nil {
					t.Fatal(err)
				}
				a.receiveFrame(c.source, KindEntries, entries)
			}
			if got := a.wait(100); got != c.want {
				t.Errorf("got %s, want: %s", got, c.want)
			}
		})
	}
}

// Node 2 led an earlier term, and still has uncommitted entries. Its log is longer than node 3's, but its membership is outdated.
func TestLongerLogDoesNotImplyNewerMembership(t *testing.T) {
	a := startDeferred(newCorrupted(t, 4))
	a.receivePosition(PeerPosition{Term: 5, Last: 100, Members: voters(1, 2, 3, 7)}, 2)
	a.receivePosition(PeerPosition{Term: 6, Last: 90, Members: voters(1, 2, 3, 4, 5)}, 3)
	if w := a.repair.Awaited(); !slices.Equal(w.Missing, []uint64{4, 5}) {
		t.Errorf("Awaited().Missing = %v, want [4 5]", w.Missing)
	}
}
