package replaycheck

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/connectraft/connect/internal/engine/applyerror"
	"github.com/connectraft/connect/internal/state/txn"
	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/internal/state/value"
	"github.com/connectraft/connect/internal/system/warnings"
	"github.com/connectraft/connect/statemachine"
)

var (
	add         = []byte("\x02\x03add")
	transaction = (&txn.Txn{Parts: []txn.Part{{Command: add}}}).Append(nil)
	failure     = typed.AppendFailure(nil, &typed.Failure{})

	// writes maps the characters of a test log to a command and its response.
	writes = map[rune][2][]byte{
		'+': {add, {0}},
		'7': {add, {0, 7}},
		'a': {add, {0, 0x61, 'a'}},
		'b': {add, {0, 0x61, 'b'}},
		'-': {add, failure},
		'.': {typed.Tick(), nil},
		'S': {transaction, txn.AppendResponses(nil, []txn.Response{{Bytes: []byte{0}}})},
		'F': {transaction, txn.AppendResponses(nil, []txn.Response{{Bytes: failure}})},
		'?': {transaction, txn.AppendResponses(nil, []txn.Response{{Outcome: txn.TooLarge}})},
		'W': {transaction, txn.AppendAborted(nil)},
	}
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// fakeNode runs group 1, and shardGroup if hasShard is set. Both have the same indexes.
type fakeNode struct {
	dir                  string
	history              int64 // the time of all entries
	first, last, applied atomic.Uint64
	hasShard             bool
	// state is a pointer to the state, which no command changes, or nil if that has no checksums.
	state any
	// delay is how long Sample takes, and samples counts its calls.
	delay, samples atomic.Int64
	// stop is the last error of a hook.
	stop *applyerror.Reason
	// stage serializes the calls of a hook, as the apply stage does.
	stage sync.Mutex
}

func (n *fakeNode) Sample(sum value.DigestFunc) value.Digest {
	n.samples.Add(1)
	time.Sleep(time.Duration(n.delay.Load()))
	if n.state == nil {
		return value.Digest{}
	}
	t, err := value.Of(reflect.TypeOf(n.state).Elem())
	if err != nil {
		panic(err)
	}
	return sum(t, reflect.ValueOf(n.state).Elem())
}

const shardGroup = 3

func (n *fakeNode) Applied(group uint64) (uint64, bool) {
	return n.applied.Load(), group == 1 || n.hasShard && group == shardGroup
}

func (n *fakeNode) Inspect(_ uint64, f func()) {
	n.stage.Lock()
	defer n.stage.Unlock()
	f()
}

func (n *fakeNode) Logs() map[uint64]Range {
	log := Range{n.first.Load(), n.last.Load()}
	return map[uint64]Range{1: log, shardGroup: log}
}

func (n *fakeNode) open(binary uint64) *Recorder {
	n.applied.Store(0)
	r, err := Open(n.dir, binary, false, n, slog.New(slog.DiscardHandler))
	if err != nil {
		panic(err)
	}
	r.Forms, r.Warnings = map[string]uint64{"add": 1}, &warnings.List{Logger: r.log}
	return r
}

// apply applies entries that are separated by spaces, and returns the index at which the hook stopped, or 0. "!" is a panic.
func (n *fakeNode) apply(h *Hook, log string) uint64 {
	n.stage.Lock()
	defer n.stage.Unlock()
	h.State = n
	for entry := range strings.FieldsSeq(log) {
		meta := statemachine.Meta{Index: n.applied.Load() + 1, Time: time.Unix(0, n.history)}
		n.last.Store(max(n.last.Load(), meta.Index))
		var err error
		for _, c := range entry {
			h.BeforeApply()
			if c == '!' {
				h.RecordCrash()
				return 0
			}
			if err = h.AfterApply(meta, writes[c][0], writes[c][1]); err != nil {
				break
			}
		}
		if err == nil {
			err = h.AfterEntry(meta.Index, n.history)
		}
		if n.stop, _ = errors.AsType[*applyerror.Reason](err); n.stop != nil {
			return n.stop.Index
		}
		n.applied.Add(1)
	}
	return 0
}

// expect applies log as the given binary, and checks the index at which the hook stops. A stopsAt of 0 means that it must not stop.
func (n *fakeNode) expect(t *testing.T, binary uint64, log string, stopsAt uint64) {
	t.Helper()
	r := n.open(binary)
	defer r.Close()
	if got := n.apply(r.NewHook(1), log); got != stopsAt {
		t.Errorf("binary %d with %q stopped at index %d, want %d", binary, log, got, stopsAt)
	}
}

func TestReplay(t *testing.T) {
	t.Setenv(OverrideVariable, "0000000000000009")
	for name, runs := range map[string][]struct {
		binary  uint64
		log     string
		stopsAt uint64
	}{
		"stricter, twice":    {{1, "+ ++ +", 0}, {2, "+ +- +", 2}, {2, "+ +- +", 2}, {3, "+ ++ -", 3}},
		"more lenient":       {{1, "-++++++++-", 0}, {2, "-+++++++++", 1}},
		"restart":            {{1, "+", 0}, {1, "-", 0}},
		"rollback":           {{1, "+", 0}, {2, "+ -", 0}, {1, "+ +", 2}, {2, "+ -", 0}, {1, "+ -", 0}},
		"rollback when idle": {{1, ".", 0}, {2, ". -", 0}, {1, ". +", 2}},
		"interrupted replay": {{1, "+ +", 0}, {2, "+", 0}, {2, "+ -", 2}},
		"fixed panic":        {{1, "+ +!", 0}, {2, "+ +-", 0}},
		"override":           {{1, "+", 0}, {9, "-", 0}, {2, "-", 0}, {1, "+", 1}},
		"undone override":    {{1, "+", 0}, {9, "-", 0}, {9, "-", 0}, {1, "+", 0}},
		"used override":      {{1, "+", 0}, {9, "- .", 0}, {9, "- .", 0}, {1, "+ .", 1}},
		"unknown binary":     {{1, "+", 0}, {0, "-", 0}},
		"transactions":       {{1, "S W", 0}, {2, "F", 1}, {2, "W", 1}, {2, "S S", 2}, {2, "S W", 0}},
		"dropped responses":  {{1, "?- F+", 0}, {2, "F- ?+", 0}},
	} {
		t.Run(name, func(t *testing.T) {
			n := &fakeNode{dir: t.TempDir()}
			for _, run := range runs {
				n.expect(t, run.binary, run.log, run.stopsAt)
			}
		})
	}
}

func TestChangedResultsOfAnAcceptedBinaryWarn(t *testing.T) {
	t.Setenv(OverrideVariable, "0000000000000002")
	n := &fakeNode{dir: t.TempDir()}
	for _, run := range []struct {
		what     string
		binary   uint64
		log      string
		warnings int
	}{
		{"the first run", 1, ".", 0},
		{"a restart records what a crash has left unrecorded", 1, ". +7", 0},
		{"the results have changed places", 2, ". 7+ 7", 1},
		{"a restart is not compared with the results of binary 1", 2, ". 7+ 7", 0},
		{"a restart changes a result", 2, ". 7+ +", 1},
		{"a restart changes an outcome", 2, ". 7+ -", 1},
	} {
		r := n.open(run.binary)
		stoppedAt := n.apply(r.NewHook(1), run.log)
		r.Close()
		if got := r.Warnings.All(); len(got) != run.warnings || stoppedAt != 0 {
			t.Errorf("%s: got %q and a stop at %d, want %d warnings and no stop", run.what, got, stoppedAt, run.warnings)
		}
	}
}

// Release 0.9 reads the checksum of the responses as an entry with index 0, which it skips like any other entry outside its log.
func TestResponsesAreAnEntryOfRelease09(t *testing.T) {
	const want = "\x00\x04\x03\x02\x01\x02\x07\x06" + "\x05\x09\x00\x00\x00\x01\x80"
	if got := appendEntry(nil, entry{5, 9, 0x01020304, 0x0607, "\x80"}); string(got) != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestOutcomesFromDifferentHistoryAreIgnored(t *testing.T) {
	n := &fakeNode{dir: t.TempDir()}
	n.expect(t, 1, "+ +", 0)
	n.history++
	n.expect(t, 2, "- -", 0)
	n.expect(t, 3, "- +", 2)
}

func TestUnusableFileDoesNotStopReplay(t *testing.T) {
	n := &fakeNode{dir: t.TempDir()}
	path := filepath.Join(n.dir, fileName)
	n.expect(t, 1, "+ -", 0)
	intact, err := os.ReadFile(path)
	must(t, err)
	for i := range intact {
		flipped := bytes.Clone(intact)
		flipped[i] ^= 1
		for _, content := range [][]byte{flipped, intact[:i]} {
			must(t, os.WriteFile(path, content, 0o600))
			n.expect(t, 2, "- +", 0)
			n.expect(t, 3, "+", 1) // the replay has rebuilt the record
		}
	}
	must(t, errors.Join(os.Remove(path), os.MkdirAll(filepath.Join(path, "neither readable nor writable"), 0o700)))
	n.expect(t, 4, "+", 0)
}

func TestBackgroundFlushAndCompaction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const entries = slackBytes / 20
		n := &fakeNode{dir: t.TempDir()}
		r := n.open(1)
		defer r.Stop()
		n.apply(r.NewHook(2), "+ +") // a group that is removed
		h := r.NewHook(1)
		for range 2 {
			n.apply(h, strings.Repeat("+ ", entries))
			n.first.Store(n.applied.Load())
			time.Sleep(flushInterval + checkpointDelay)
			synctest.Wait()
		}
		if records, err := r.read(r.node.Logs()); err != nil || len(records[1].entries) != 1 || r.size > 300 || len(r.hooks) != 1 {
			t.Errorf("got %d bytes, %d hooks, %v, %v; want at most 300 bytes, 1 hook, 1 entry", r.size, len(r.hooks), records, err)
		}
	})
}

func TestLimitsKeepNewestEntries(t *testing.T) {
	var all record
	for i := range uint64(100) {
		all.entries, all.binaries = append(all.entries, entry{index: i + 1}), append(all.binaries, i+1)
	}
	records, err := decode(encode(map[uint64]record{1: all, 2: all}, 300), map[uint64]Range{1: {1, 99}})
	must(t, err)
	if r := records[1]; len(records) != 1 || len(r.entries) != 24 || r.entries[0].index != 76 || r.binaries[0] != 101-binariesMax {
		t.Errorf("records = %+v, want only group 1, with entries 76 to 99 and the newest binaries", records)
	}
}

// BenchmarkAfterApply measures the worst case, in which each entry has one write.
func BenchmarkAfterApply(b *testing.B) {
	r := (&fakeNode{dir: b.TempDir()}).open(1)
	r.Stop()
	h, response := r.NewHook(1), []byte{0, 7}
	b.ReportAllocs()
	for meta := (statemachine.Meta{Index: 1}); b.Loop(); meta.Index++ {
		h.BeforeApply()
		_ = h.AfterApply(meta, add, response)
		h.RecordCrash()
		_ = h.AfterEntry(meta.Index, 0)
		if meta.Index%10_000 == 0 {
			r.collect()
		}
	}
}
