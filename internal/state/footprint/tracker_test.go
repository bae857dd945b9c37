package footprint_test

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"math/rand/v2"
	"reflect"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/internal/state/footprint"
	"github.com/connectraft/connect/internal/state/txn"
	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/statemachine"
)

// isEmpty reports whether a tracker and the trees of its Maps have released all reads. It uses reflection, because
// an export_test.go would make go test compile package statemachine again.
func isEmpty(t *footprint.Tracker) bool {
	field := func(v reflect.Value, name string) reflect.Value { return reflect.Indirect(v).FieldByName(name) }
	tracker := reflect.ValueOf(t)

	for _, link := range field(tracker, "links").Seq2() {
		if notes := field(link.Elem(), "notes"); !field(notes, "root").IsNil() || field(notes, "accesses").Len() > 0 {
			return false
		}
	}

	mu := field(tracker, "mu")
	return field(mu, "fresh").Len() == 0 && field(mu, "accessed").Len() == 0 && field(tracker, "count").IsZero()
}

func trackerOf(m statemachine.Machine) *footprint.Tracker {
	return m.(interface{ Tracker() *footprint.Tracker }).Tracker()
}

// TestAgainstBruteForce runs every read after every command. A read whose response has changed must be stale, and a read whose
// footprint the command has not touched must not be.
func TestAgainstBruteForce(t *testing.T) {
	t.Run("int", runSeeds[int])
	t.Run("string", runSeeds[string])
}

func runSeeds[K cmp.Ordered](t *testing.T) {
	for seed := range uint64(12) {
		w := &harness[K]{t: t, seed: seed, random: rand.New(rand.NewPCG(seed, 0)),
			read: statemachine.Read("read", (*state[K]).read), write: statemachine.Write("write", (*state[K]).write)}
		w.machine = must(statemachine.NewMachine(func() *state[K] { return new(state[K]) }, w.read, w.write))
		w.tracker = trackerOf(w.machine)
		// With few reads, often none is fresh, and the tracker then stops inspecting commands.
		w.run([]int{1, 3, 16}[seed%3])
	}
}

// harness holds the state of the run for one seed.
type harness[K cmp.Ordered] struct {
	t       *testing.T
	seed    uint64
	random  *rand.Rand
	read    *statemachine.Command[*state[K], []readStep, response[K]]
	write   *statemachine.Command[*state[K], change, bool]
	machine statemachine.Machine
	tracker *footprint.Tracker

	step     int64
	reads    []*trackedRead
	snapshot []byte
	others   sync.WaitGroup
}

// trackedRead is a read, with the results of its last run.
type trackedRead struct {
	footprint.Read
	accesses  []readStep
	query     []byte
	response  string
	record    record
	isStale   bool
	isDropped atomic.Bool // Drop has returned
}

func (w *harness[K]) run(reads int) {
	defer w.others.Wait()
	for range reads {
		w.reads = append(w.reads, w.newRead())
	}
	for w.step = 1; w.step <= 300; w.step++ {
		for i, r := range w.reads {
			switch n := w.random.IntN(40); {
			case n == 0:
				w.drop(r)
				w.reads[i] = w.newRead()
			case n < 3, r.isStale && n < 25:
				w.track(r, nil)
			}
		}
		if w.random.IntN(20) == 0 {
			w.freeze()
		}
		w.checkCommand()
	}
	for _, r := range w.reads {
		w.drop(r)
	}
	if w.others.Wait(); !isEmpty(w.tracker) {
		w.t.Fatalf("seed %d: the tracker is not empty after all reads were dropped", w.seed)
	}
}

func (w *harness[K]) newRead() *trackedRead {
	r := &trackedRead{accesses: randomSteps(w.random, 1), isStale: true}
	r.query = must(w.read.With(r.accesses)).Command
	r.OnStale = func() {
		if r.isStale || r.isDropped.Load() {
			w.t.Errorf("seed %d, step %d: OnStale called for a read that is stale or dropped", w.seed, w.step)
		}
		r.isStale = true
	}
	return r
}

// drop drops a read on another goroutine: before its next run, during that run, or at any time.
func (w *harness[K]) drop(r *trackedRead) {
	done := make(chan struct{})
	begin := func() {
		w.others.Go(func() {
			defer close(done)
			r.Drop()
			r.isDropped.Store(true)
		})
	}
	switch w.random.IntN(4) {
	case 0:
		begin()
		<-done
		w.track(r, nil)
	case 1:
		w.track(r, func() { begin(); <-done })
	case 2:
		begin()
		w.track(r, nil)
	default:
		begin()
	}
}

// track runs a read and records its footprint. during, if set, is called while the read runs.
func (w *harness[K]) track(r *trackedRead, during func()) {
	model = record{}
	r.response = recovered(func() (response []byte) {
		w.tracker.Run(&r.Read, func() {
			if during != nil {
				during()
			}
			response = must(w.machine.Query(r.query))
		})
		return response
	})
	r.record, r.isStale = model, false
}

func recovered(query func() []byte) (response string) {
	defer func() {
		if v := recover(); v != nil {
			response = fmt.Sprint("panic: ", v)
		}
	}()
	return string(query())
}

// freeze snapshots a frozen state on another goroutine, during one read or during the next steps. The snapshot's accesses must not be added
// to any read's footprint.
func (w *harness[K]) freeze() {
	var want bytes.Buffer
	check(w.machine.Snapshot(&want))
	w.snapshot = want.Bytes()
	write, done := contract.FreezeOf(w.machine), make(chan struct{})
	begin := func() {
		w.others.Go(func() {
			defer close(done)
			var got bytes.Buffer
			if err := write(&got); err != nil || !bytes.Equal(got.Bytes(), want.Bytes()) {
				w.t.Errorf("seed %d: the frozen state has changed: %v", w.seed, err)
			}
		})
	}
	if w.random.IntN(2) == 0 {
		begin()
	} else {
		w.track(w.reads[0], func() { begin(); <-done })
	}
}

// checkCommand changes the state, and checks invalidations against the responses and with the model.
func (w *harness[K]) checkCommand() {
	var fresh []*trackedRead
	for _, r := range w.reads {
		if !r.isStale {
			fresh = append(fresh, r)
		}
	}
	model = record{}
	what := w.command()
	changed := model
	for _, r := range fresh {
		if r.isStale && !r.record.overlaps(changed) {
			w.t.Fatalf("seed %d, step %d: %s invalidated an unrelated read: %+v", w.seed, w.step, what, r.accesses)
		}
		if !r.isStale && r.response != recovered(func() []byte { return must(w.machine.Query(r.query)) }) {
			w.t.Fatalf("seed %d, step %d: %s has changed the response of a read that is not stale: %+v", w.seed, w.step, what, r.accesses)
		}
	}
}

// command applies a write, a transaction or a tick, or restores a snapshot, and describes what it did.
func (w *harness[K]) command() string {
	meta := statemachine.Meta{Index: uint64(w.step), Time: time.Unix(w.step, 0)}
	switch n := w.random.IntN(40); {
	case n == 0 && w.snapshot != nil:
		model.isAll = true
		check(w.machine.Restore(bytes.NewReader(w.snapshot)))
		return "Restore"
	case n < 5:
		must(w.machine.Apply(meta, typed.Tick()))
		return "a tick"
	case n < 10:
		first, second := randomChange(w.random, w.step), randomChange(w.random, w.step)
		transaction := txn.Txn{Parts: []txn.Part{
			{Command: must(w.write.With(first)).Command},
			{Command: must(w.read.With([]readStep{{Kind: "plain"}})).Command, IsRead: true},
			{Command: must(w.write.With(second)).Command},
		}}
		must(w.machine.Apply(meta, transaction.Append(nil)))
		return fmt.Sprintf("a transaction of %+v and %+v", first, second)
	}
	c := randomChange(w.random, w.step)
	must(w.machine.Apply(meta, must(w.write.With(c)).Command))
	return fmt.Sprintf("%+v", c)
}

// A command overwrites a Map with a copy that predates a split of the root node. Keys disappear without a Delete, and reads of those keys
// must still be invalidated.
func TestAssigningStaleMapCopyInvalidatesReads(t *testing.T) {
	s := new(numbers)
	for key := range 10 {
		s.M.Set(key, key)
	}
	undo := statemachine.Write("undo", func(s *numbers, _ statemachine.Meta, count int) (bool, error) {
		earlier := s.M
		for key := range count {
			s.M.Set(-1-key, 0)
		}
		s.M = earlier
		return true, nil
	})
	m := must(statemachine.NewMachine(func() *numbers { return s }, undo))
	isStale := false
	trackerOf(m).Run(&footprint.Read{OnStale: func() { isStale = true }}, func() { s.M.Get(9) })
	must(m.Apply(statemachine.Meta{Index: 1}, must(undo.With(1000)).Command))
	if !isStale {
		t.Errorf("the read was not invalidated; At(9) = %d", s.M.At(9))
	}
}

type numbers struct{ M statemachine.Map[int, int] }

// ownSnapshots implements Snapshot and Restore, so it could have fields that the tracker cannot inspect.
type ownSnapshots struct{ Count int }

func (*ownSnapshots) Snapshot(io.Writer) error { return nil }
func (*ownSnapshots) Restore(io.Reader) error  { return nil }

// score is a float that can be the key of a stored Map. It may be NaN.
type score float64

func (s score) MarshalText() ([]byte, error) { return fmt.Append(nil, float64(s)), nil }

func (s *score) UnmarshalText(text []byte) error {
	_, err := fmt.Sscan(string(text), (*float64)(s))
	return err
}

func hasTracker[S any]() bool {
	read := statemachine.Read("read", func(*S, int) (int, error) { return 0, nil })
	return trackerOf(must(statemachine.NewMachine(func() *S { return new(S) }, read))) != nil
}

func TestStatesWithoutATracker(t *testing.T) {
	for name, has := range map[string]bool{
		"a pointer":          hasTracker[struct{ P *int }](),
		"a list":             hasTracker[struct{ L []int }](),
		"a Go map":           hasTracker[struct{ M map[int]int }](),
		"an array of Maps":   hasTracker[struct{ M [2]statemachine.Map[int, int] }](),
		"large plain fields": hasTracker[struct{ A [1000]int64 }](),
		"float keys":         hasTracker[struct{ M statemachine.Map[score, int] }](),
		"its own snapshots":  hasTracker[ownSnapshots](),
	} {
		if has {
			t.Errorf("a state with %s has a tracker", name)
		}
	}
}

// BenchmarkSet applies a Map.Set that affects none of the tracked reads, or one of them, which then runs again.
func BenchmarkSet(b *testing.B) {
	for _, c := range []struct {
		name                string
		reads, each, offset int // read i loops over each keys from 10*i, or gets that key; the writes set 10*i+offset
	}{
		{"no reads", 0, 0, 5},
		{"1000 keys/miss", 1000, 0, 5}, {"1000 keys/hit", 1000, 0, 0},
		{"1000 ranges/miss", 1000, 4, 5}, {"1000 ranges/hit", 1000, 4, 2},
	} {
		b.Run(c.name, func(b *testing.B) { benchmarkSet(b, c.reads, c.each, c.offset) })
	}
}

func benchmarkSet(b *testing.B, reads, each, offset int) {
	s := new(numbers)
	for key := range 10_000 {
		s.M.Set(key, 0)
	}
	set := statemachine.Write("set", func(s *numbers, m statemachine.Meta, key int) (bool, error) {
		s.M.Set(key, int(m.Index))
		return true, nil
	})
	m := must(statemachine.NewMachine(func() *numbers { return s }, set))
	var stale []func()
	for i := range reads {
		r := new(footprint.Read)
		run := func() { trackerOf(m).Run(r, func() { access(&s.M, 10*i, each) }) }
		r.OnStale = func() { stale = append(stale, run) }
		run()
	}
	var commands [1000][]byte
	for i := range commands {
		commands[i] = must(set.With(10*i + offset)).Command
	}
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		must(m.Apply(statemachine.Meta{Index: uint64(i + 1)}, commands[i*7%len(commands)]))
		for _, run := range stale {
			run()
		}
		stale = stale[:0]
	}
}

func access(m *statemachine.Map[int, int], first, count int) {
	if count == 0 {
		m.Get(first)
		return
	}
	for key := range m.From(first) {
		if key == first+count-1 {
			break
		}
	}
}
