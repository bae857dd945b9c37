package replaycheck

import (
	"errors"
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/connectraft/connect/statemachine"
)

var update = flag.Bool("update", false, "rewrite the golden file")

type tally struct {
	Votes int
	Stamp int64
	Rows  []int
}

// large has more rows than a checkpoint reads.
var large = tally{Rows: make([]int, periodicBudget+1)}

func TestReplayOfStatesAndResults(t *testing.T) {
	t.Setenv(OverrideVariable, "0000000000000009")
	const killed, stopped = true, false
	type run struct {
		binary   uint64
		log      string
		state    tally
		isKilled bool
		stopsAt  uint64
	}
	one, ten := tally{Votes: 1}, tally{Votes: 10}
	for name, runs := range map[string][]run{
		"changed state": {
			{1, "+ +", one, stopped, 0}, {2, "+ +", ten, stopped, 2},
			{2, "+ +", ten, stopped, 2}, {3, "+ +", one, stopped, 0},
		},
		"changed after a crash": {
			{1, "+ +", one, killed, 0}, {2, "+ +", ten, killed, 2},
			{1, "+ +", one, killed, 0}, {2, "+ +", ten, killed, 2},
		},
		"changed by a tick": {{1, "+ .", one, stopped, 0}, {2, "+ .", ten, stopped, 2}},
		"new wording": {
			{1, "a +", large, killed, 0}, {2, "b + b", large, killed, 0},
			{1, "a + a", large, killed, 0}, {3, "a + a a", large, killed, 0}, {4, "a + a 7", large, killed, 4},
		},
		"new wording and state":  {{1, "a", one, killed, 0}, {2, "b", ten, killed, 1}},
		"new wording and number": {{1, "a+", large, killed, 0}, {2, "b7", large, killed, 1}},
		"rollback of a used binary": {
			{1, "+", one, stopped, 0}, {9, "+ +", ten, stopped, 0},
			{1, "+ +", one, stopped, 2}, {1, "+ +", one, stopped, 2}, {9, "+ +", ten, stopped, 0},
		},
		"reworded": {{1, "+ +", one, killed, 0}, {2, "7 +", one, killed, 0}},
		"reworded, sampled": {
			{1, "+ +", large, killed, 0}, {2, "7 +", large, killed, 1},
			{2, "+ +", large, killed, 0},
		},
		"reworded, clean stop": {{1, "+ +", large, stopped, 0}, {2, "7 +", large, stopped, 0}},
		"reworded, then grown": {
			{1, "+", one, killed, 0}, {2, "7", one, killed, 0},
			{2, "7", large, killed, 0}, {3, "7", large, killed, 0},
		},
		"accepted": {
			{1, "+", one, killed, 0}, {9, "7 +", large, killed, 0},
			{2, "7 +", large, killed, 0}, {3, "7 7", large, killed, 2},
		},
		"accepted, then panic": {
			{1, "+", one, killed, 0}, {9, "7 !", large, killed, 0},
			{2, "7 -", large, killed, 0},
		},
		"fix of the constructor": {
			{1, "+", one, killed, 0}, {1, "+ !", one, killed, 0},
			{2, "+ +", ten, killed, 0}, {3, "+ +", one, killed, 2},
		},
		"panic at a clean stop": {
			{1, "+", one, stopped, 0}, {1, "+ +!", one, stopped, 0},
			{2, "+ +-", one, stopped, 0},
		},
		"rollback": {
			{1, "+", one, stopped, 0}, {2, "+", one, stopped, 0},
			{1, "7", ten, stopped, 0}, {3, "+", one, stopped, 1},
		},
		"nondeterministic field": {
			{1, "+", tally{Stamp: 1}, killed, 0}, {1, "+", tally{Stamp: 2}, killed, 0},
			{2, "+", tally{Stamp: 3}, killed, 0}, {3, "+", tally{Stamp: 4}, killed, 0},
			{4, "+", tally{Votes: 1}, killed, 1},
		},
		"corrected field": {
			{1, "+", tally{Stamp: 1}, killed, 0}, {1, "+", tally{Stamp: 2}, killed, 0},
			{2, "+", tally{}, killed, 0}, {2, "+", tally{}, killed, 0},
			{3, "+", tally{Stamp: 3}, killed, 1},
		},
		"omitted field": {
			{1, "+", tally{Stamp: 1}, killed, 0}, {1, "+", tally{Stamp: 2}, killed, 0},
			{2, "7", tally{Stamp: 3}, killed, 1},
		},
		"nondeterministic reply": {
			{1, "+", large, killed, 0}, {1, "7", large, killed, 0},
			{2, "7", large, killed, 0}, {3, "7", large, killed, 0},
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				n := &fakeNode{dir: t.TempDir()}
				for i, run := range runs {
					n.state = &run.state
					r := n.open(run.binary)
					if got := n.apply(r.NewHook(1), run.log); got != run.stopsAt {
						t.Errorf("run %d stopped at index %d, want %d: %v", i, got, run.stopsAt, n.stop)
					}
					if run.isKilled {
						awaitFlush()
						r.Stop()
					} else {
						r.Close()
					}
				}
			})
		})
	}
}

func awaitFlush() {
	time.Sleep(flushInterval + checkpointDelay)
	synctest.Wait()
}

func TestOutcomesAreFlushedWithTheirCheckpoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &fakeNode{dir: t.TempDir(), state: new(tally)}
		r := n.open(1)
		h := r.NewHook(1)
		n.apply(h, "+")
		time.Sleep(flushInterval + checkpointDelay/2)
		n.apply(h, "+") // between the checkpoint and the flush
		time.Sleep(checkpointDelay)
		r.Stop()

		n.expect(t, 2, "- +", 1)
		n.expect(t, 2, "7 7", 0)
	})
}

// applyEachInterval applies one write in the middle of each of the next flush intervals.
func (n *fakeNode) applyEachInterval(h *Hook, intervals int) {
	for range intervals {
		time.Sleep(flushInterval / 2)
		n.apply(h, "+")
		time.Sleep(flushInterval / 2)
	}
}

func TestOneSlowCheckpointDoesNotSuppressTheNext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &fakeNode{dir: t.TempDir(), state: new(tally)}
		r := n.open(1)
		h := r.NewHook(1)
		time.Sleep(flushInterval / 4)
		n.delay.Store(int64(100 * time.Millisecond))
		n.applyEachInterval(h, 1)
		n.delay.Store(0)
		n.applyEachInterval(h, 2)
		r.Stop()

		n.expect(t, 2, "7 7 7", 0)
	})
}

func TestSlowCheckpointsBecomeRare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := &fakeNode{dir: t.TempDir(), state: new(tally)}
		r := n.open(1)
		defer r.Stop()
		h := r.NewHook(1)
		n.delay.Store(int64(100 * time.Millisecond))
		n.applyEachInterval(h, 60)

		n.samples.Store(0)
		n.applyEachInterval(h, 100)
		if got := n.samples.Load(); got < 4 || got > 5 {
			t.Errorf("%d checkpoints in 100 s, want one every 20 s", got)
		}
	})
}

func TestFieldsThatDifferBetweenMembersAreOmitted(t *testing.T) {
	n := &fakeNode{dir: t.TempDir(), state: &tally{Stamp: 1}}
	r := n.open(1)
	h := r.NewHook(1)
	n.apply(h, "+")
	h.MarkUnstable([]string{"stamp"}, true)
	r.Close()

	n.state = &tally{Votes: 1, Stamp: 2}
	n.expect(t, 2, "7", 1)
	if !strings.Contains(n.stop.Message, `["votes"]`) {
		t.Errorf("got %q, want only the field votes", n.stop.Message)
	}
	n.state = &tally{Stamp: 2}
	n.expect(t, 2, "7", 0)
}

func TestSnapshotFromTheLeaderEndsTheCheck(t *testing.T) {
	n := &fakeNode{dir: t.TempDir(), state: new(tally)}
	n.expect(t, 1, "+ + +", 0)
	r := n.open(2)
	defer r.Close()
	h := r.NewHook(1)
	n.apply(h, "7")

	h.BeforeRestore()
	n.applied.Store(10)
	if n.apply(h, "7") != 0 {
		t.Errorf("stopped for a state that was replaced: %v", n.stop)
	}
}

func TestFailedCheckStopsOtherGroupsAtTheirNextWrite(t *testing.T) {
	n := &fakeNode{dir: t.TempDir()}
	n.expect(t, 1, "+", 0)
	r := n.open(2)
	defer r.Close()
	n.apply(r.NewHook(1), "7")
	if n.apply(r.NewHook(2), ". +") != 2 || !strings.Contains(n.stop.Message, "of group 1") {
		t.Errorf("got %v, want a stop because of group 1", n.stop)
	}
}

// Release 0.13 keeps the results of the first binary, and either skips or drops a checkpoint.
func TestOnlyThePreviousBinaryIsTheReference(t *testing.T) {
	n := &fakeNode{dir: t.TempDir(), state: new(tally)}
	n.expect(t, 1, "+", 0)
	path := filepath.Join(n.dir, fileName)
	content, err := os.ReadFile(path)
	must(t, err)
	must(t, os.WriteFile(path, appendFrame(content, 1, 2, nil), 0o600))

	n.state = &tally{Votes: 10}
	n.expect(t, 3, "7", 0)
}

type level int

func (l level) MarshalText() ([]byte, error)  { return []byte{'a' + byte(l)}, nil }
func (l *level) UnmarshalText(b []byte) error { *l = level(b[0] - 'a'); return nil }

type goldenRow struct {
	Level level
	Tags  []string
}

type goldenState struct {
	Rows  statemachine.Map[string, goldenRow]
	Count map[string]float64
	Stamp int64
}

func newGoldenState(l level, stamp int64) *goldenState {
	s := &goldenState{Count: map[string]float64{"a": 1.5}, Stamp: stamp}
	s.Rows.Set("a", goldenRow{l, []string{"x"}})
	return s
}

// In the golden file, binary 1 has found that Stamp is not deterministic. Never regenerate it.
func TestGoldenCheckpoint(t *testing.T) {
	n := &fakeNode{dir: t.TempDir(), history: 1_800_000_000}
	path := filepath.Join(n.dir, fileName)
	n.last.Store(2)
	content, err := os.ReadFile("testdata/release-0.14/outcomes")
	must(t, err)
	state := newGoldenState
	for _, run := range []struct {
		state   *goldenState
		log     string
		stopsAt uint64
	}{{state(2, 1), "+ -7", 2}, {state(1, 1), "7 -7", 0}, {state(1, 5), "+ -7", 0}, {state(1, 5), "7 -7", 1}} {
		must(t, os.WriteFile(path, content, 0o600))
		n.state = run.state
		n.expect(t, 2, run.log, run.stopsAt)
	}
	if strings.Contains(n.stop.Message, "zone") || !strings.Contains(n.stop.Message, "deploy the previous source") {
		t.Errorf("got %q, want advice for a record without wording and zone data", n.stop.Message)
	}
}

// The golden file adds the checksums without wording, the zone data and the standing.
func TestGoldenFileOfRelease015(t *testing.T) {
	const golden = "testdata/release-0.15/outcomes"
	n := &fakeNode{dir: t.TempDir(), history: 1_800_000_000}
	path := filepath.Join(n.dir, fileName)
	useZoneData(t, "2025b")
	if *update {
		n.expect(t, 1, "a", 0)
		r := n.open(2)
		h := r.NewHook(1)
		n.apply(h, "a +")
		h.SetStanding(false, false)
		r.Close()
		content, err := os.ReadFile(path)
		must(t, errors.Join(err, os.MkdirAll(filepath.Dir(golden), 0o755), os.WriteFile(golden, content, 0o644)))
	}

	n.last.Store(2)
	content, err := os.ReadFile(golden)
	must(t, err)
	for _, run := range []struct {
		binary  uint64
		log     string
		stopsAt uint64
	}{{3, "b +", 0}, {3, "b 7", 2}, {2, "a 7", 0}, {1, "a 7", 0}} {
		must(t, os.WriteFile(path, content, 0o600))
		n.expect(t, run.binary, run.log, run.stopsAt)
	}
}

func TestReplayCompletesTheRecordOfRelease014(t *testing.T) {
	n := &fakeNode{dir: t.TempDir()}
	n.expect(t, 1, "a", 0)
	path := filepath.Join(n.dir, fileName)
	content, err := os.ReadFile(path)
	must(t, err)
	records, err := decode(content, n.Logs())
	must(t, err)
	records[1].entries[0].withoutWording = 0
	must(t, os.WriteFile(path, encode(records, retainedBytesMax), 0o600))

	n.expect(t, 2, "b", 1)
	n.expect(t, 3, "a", 0)
	n.expect(t, 2, "b", 0)
}

func TestNewFieldIsFilledOnlyByTheWholeLog(t *testing.T) {
	type counted struct {
		Votes  int
		Stamp  int64
		Rows   []int
		Pushed int
	}
	for snapshot, stopsAt := range map[uint64]uint64{0: 0, 5: 7} {
		n := &fakeNode{dir: t.TempDir(), state: new(tally)}
		n.expect(t, 1, strings.Repeat("+ ", 7), 0)

		state := new(counted)
		r := n.open(2)
		h := r.NewHook(1)
		n.state = state
		n.applied.Store(snapshot)
		n.apply(h, strings.Repeat("+ ", int(6-snapshot)))
		state.Pushed++
		if got := n.apply(h, "+"); got != stopsAt {
			t.Errorf("from snapshot %d: stopped at index %d, want %d: %v", snapshot, got, stopsAt, n.stop)
		}
		r.Close()
	}
}

func TestCompactionKeepsTheCheckpoint(t *testing.T) {
	logs := map[uint64]Range{1: {1, 9}}
	before := record{entries: []entry{{index: 5}}, binaries: []uint64{1, 2}, checkpoint: `{"binary":2,"index":5,"results_after":3}`}
	records, err := decode(encode(map[uint64]record{1: before}, 0), logs)
	must(t, err)
	after := records[1]
	if got := after.baseline(logs[1]); got.Index != 5 || got.ResultsAfter != 3 {
		t.Errorf("baseline = %+v, want that of %s", got, before.checkpoint)
	}
}

// BenchmarkCheckpoint measures the largest Map that a periodic checkpoint reads in full.
func BenchmarkCheckpoint(b *testing.B) {
	state := new(struct{ Rows statemachine.Map[int, string] })
	for i := range 2048 {
		state.Rows.Set(i, "a value of thirty-two bytes, ....")
	}
	n := &fakeNode{dir: b.TempDir(), state: state}
	r := n.open(1)
	r.Stop()
	h := r.NewHook(1)
	n.apply(h, "+")
	for b.Loop() {
		h.saveCheckpoint(periodicBudget)
		h.pending = nil
	}
}

// BenchmarkRESPWrite measures a write in an entry of 100, as under heavy load.
func BenchmarkRESPWrite(b *testing.B) {
	r := (&fakeNode{dir: b.TempDir()}).open(1)
	r.Stop()
	r.Forms = nil
	h, response := r.NewHook(1), []byte("+OK\r\n")
	for i := uint64(100); b.Loop(); i++ {
		h.BeforeApply()
		_ = h.AfterApply(statemachine.Meta{Index: i / 100}, add, response)
		h.RecordCrash()
		if i%100 == 99 {
			_ = h.AfterEntry(i/100, 0)
		}
	}
}

func TestRewordedResultWarnsUnlessTheWholeStateIsCompared(t *testing.T) {
	for want, state := range []tally{{Votes: 1}, large} {
		synctest.Test(t, func(t *testing.T) {
			n := &fakeNode{dir: t.TempDir(), state: &state}
			r := n.open(1)
			n.apply(r.NewHook(1), "a")
			awaitFlush()
			r.Stop() // as in a crash, which leaves the checkpoint of the smaller budget

			r = n.open(2)
			stoppedAt := n.apply(r.NewHook(1), "b")
			r.Close()
			if got := r.Warnings.All(); len(got) != want || stoppedAt != 0 {
				t.Errorf("got %q and a stop at %d, want %d warnings and no stop", got, stoppedAt, want)
			}
		})
	}
}

func TestChangedResultWithTheSameStateWarnsOnlyAfterARestart(t *testing.T) {
	n := &fakeNode{dir: t.TempDir(), state: &tally{Votes: 1}}
	for i, run := range []struct {
		binary   uint64
		log      string
		warnings int
	}{{1, "+", 0}, {2, "7 +", 0}, {2, "7 +", 0}, {2, "7 7", 1}} {
		r := n.open(run.binary)
		stoppedAt := n.apply(r.NewHook(1), run.log)
		r.Close()
		if got := r.Warnings.All(); len(got) != run.warnings || stoppedAt != 0 {
			t.Errorf("run %d: got %q and a stop at %d, want %d warnings and no stop", i, got, stoppedAt, run.warnings)
		}
	}
}
