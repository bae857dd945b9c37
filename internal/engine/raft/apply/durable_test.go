package apply_test

import (
	"bytes"
	"errors"
	"io"
	"maps"
	"math/rand/v2"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/replica"
)

// durableTape is a tape whose last commit survives a restart.
type durableTape struct {
	tape
	disk *disk
}

type disk struct {
	state   []byte
	records map[string][]byte
	changed int // number of records in the last commit
}

var _ contract.Durable = (*durableTape)(nil)

func (k *durableTape) Open(string) (records []contract.Record, err error) {
	for key, value := range k.disk.records {
		records = append(records, contract.Record{Key: []byte(key), Value: value})
	}
	return records, k.tape.Restore(bytes.NewReader(k.disk.state))
}

func (k *durableTape) Commit(changed []contract.Record) error {
	records := maps.Clone(k.disk.records)
	if records == nil {
		records = map[string][]byte{}
	}
	for _, r := range changed {
		if r.Value == nil {
			delete(records, string(r.Key))
		} else {
			records[string(r.Key)] = bytes.Clone(r.Value)
		}
	}
	var state bytes.Buffer
	if err := k.Snapshot(&state); err != nil {
		return err
	}
	*k.disk = disk{state.Bytes(), records, len(changed)}
	return nil
}

func (k *durableTape) Restore(r io.Reader) error {
	k.disk.records = nil
	return k.tape.Restore(r)
}

func (k *durableTape) View() func([]byte) ([]byte, error) { return k.Query }

func (k *durableTape) Close() error { return nil }

// wrapper hides a machine's optional interfaces in an inner layer.
type wrapper struct{ contract.Machine }

func (wrapper) Inner(layer any) any {
	if w, ok := layer.(wrapper); ok {
		return w.Machine
	}
	return nil
}

// reopen returns a State that is loaded from d.
func reopen(t *testing.T, d *disk) *apply.State {
	t.Helper()
	s := apply.New(wrapper{&durableTape{disk: d}}).WithLimits(small)
	if found, err := s.Open(""); !found || err != nil {
		t.Fatalf("Open = %v, %v; want true, nil", found, err)
	}
	return s
}

// A replica that commits and restarts at random points stays identical to one that never restarts.
func TestRestartResumesFromLastCommit(t *testing.T) {
	for seed := range uint64(200) {
		r := rand.New(rand.NewPCG(seed, 2))
		stage, l := initializedState(&tape{})
		stage.WithLimits(small)
		h := &history{Rand: r, log: *l}
		d := &disk{}
		follower, _ := initializedState(&durableTape{disk: d})
		follower.WithLimits(small)
		must(t, follower.Commit())
		var entries []*pb.Entry
		for range 60 {
			var e *pb.Entry
			if r.IntN(20) == 0 {
				e = h.change(apply.Member{ID: 2, Address: "moved:1"})
			} else {
				e, _ = h.entry()
			}
			entries = append(entries, e)
			for _, s := range []*apply.State{stage, follower} {
				must(t, s.ApplyEntry(e, members(e), nil))
			}
			if r.IntN(4) == 0 {
				must(t, follower.Commit())
			}
			if r.IntN(8) == 0 { // a peer's snapshot
				var b bytes.Buffer
				must(t, stage.Snapshot(&b))
				must(t, follower.Restore(stage.Position(), &b))
				must(t, follower.Commit())
			}
			if r.IntN(5) == 0 {
				follower = reopen(t, d)
				for _, e := range entries {
					if e.GetIndex() > follower.Index() {
						must(t, follower.ApplyEntry(e, members(e), nil))
					}
				}
			}
			sameState(t, seed, stage, follower)
			if a, b := stage.Position(), follower.Position(); a.Index != b.Index || a.Term != b.Term || a.Clock != b.Clock {
				t.Fatalf("seed %d: positions = %+v and %+v, want them equal", seed, a, b)
			}
		}
	}
}

// members returns the membership after a configuration change, or nil for a normal entry.
func members(e *pb.Entry) *pb.ConfState {
	if e.GetType() == pb.EntryNormal {
		return nil
	}
	return beginning.Members
}

// A commit writes only the changed records, not all sessions.
func TestCommitWritesChanges(t *testing.T) {
	d := &disk{}
	s, l := initializedState(&durableTape{disk: d})
	for range 10 {
		run(t, s, l.entry(replica.Command{System: true, Data: apply.OpenSession()}))
	}
	must(t, s.Commit())
	if d.changed != 13 {
		t.Errorf("the first commit has %d records, want position, members, catalog and 10 sessions", d.changed)
	}
	run(t, s, l.entry(replica.Command{Session: 3, Sequence: 1, Data: []byte("a")}))
	must(t, s.Commit())
	if d.changed != 2 {
		t.Errorf("the second commit has %d records, want the position and a session", d.changed)
	}
}

// Invalid records are reported as corruption, so that the state is replaced.
func TestCorruptRecords(t *testing.T) {
	for name, corrupt := range map[string]func(records map[string][]byte){
		"missing":   func(records map[string][]byte) { delete(records, "members") },
		"truncated": func(records map[string][]byte) { records["at"] = records["at"][:2] },
		"empty":     func(records map[string][]byte) { records["at"] = nil },
		"replaced":  func(records map[string][]byte) { records["members"] = []byte{200, 1, 2} },
	} {
		d := &disk{}
		s, _ := initializedState(&durableTape{disk: d})
		must(t, s.Commit())
		corrupt(d.records)
		if found, err := apply.New(&durableTape{disk: d}).Open(""); found || !errors.Is(err, contract.ErrCorrupt) {
			t.Errorf("%s: %v, %v, want %v", name, found, err, contract.ErrCorrupt)
		}
	}
}

// Records of a newer version are not corruption. The state must be kept, so that a node that was downgraded by mistake still has
// it after the next upgrade.
func TestRecordsOfAnotherVersion(t *testing.T) {
	for name, change := range map[string]func(records map[string][]byte){
		"format": func(records map[string][]byte) { records["at"][0]++ },
		"record": func(records map[string][]byte) { records["other"] = []byte{1} },
	} {
		d := &disk{}
		s, _ := initializedState(&durableTape{disk: d})
		must(t, s.Commit())
		change(d.records)
		found, err := apply.New(&durableTape{disk: d}).Open("")
		if found || !errors.Is(err, apply.ErrMalformed) || errors.Is(err, contract.ErrCorrupt) {
			t.Errorf("%s: Open = %v, %v; want ErrMalformed and not ErrCorrupt", name, found, err)
		}
	}
}

// frozen counts the calls of the function that Freeze returns.
type frozen struct {
	durableTape
	written int
}

func (f *frozen) Freeze() func(io.Writer) error {
	return func(w io.Writer) error {
		f.written++
		return f.Snapshot(w)
	}
}

// A state machine may hold a transaction open until the function from Freeze is called. So Close
// must ensure exactly one call, even if the writer has failed, for example because the node is closing.
func TestClosedViewHasCalledFreezeCallbackOnce(t *testing.T) {
	closed, failing := io.Pipe()
	must(t, closed.Close())

	for name, test := range map[string]struct {
		w    io.Writer
		want error
	}{"written": {io.Discard, nil}, "write error": {failing, io.ErrClosedPipe}, "not written": {}} {
		machine := &frozen{durableTape: durableTape{disk: &disk{}}}
		stage, _ := initializedState(machine)
		must(t, stage.Commit())

		view := stage.Capture(nil)
		if test.w != nil {
			if err := view.Write(test.w); !errors.Is(err, test.want) {
				t.Errorf("%s: got %v, want %v", name, err, test.want)
			}
		}
		view.Close()
		if machine.written != 1 {
			t.Errorf("%s: the machine was called %d times, want once", name, machine.written)
		}
	}
}
