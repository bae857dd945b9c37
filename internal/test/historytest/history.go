package historytest

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/node"
)

// history checks the results of operations. A counter only grows, so its values order the operations, and no search is needed:
//
//   - An operation observes at least the highest value that any client had observed before it started.
//   - A successful write was applied once, and has returned the result of that application.
//   - A write with an unknown outcome was applied at most once, and any other failed write never.
//   - The successful writes of a pipeline were applied in the order in which they were sent.
//   - No WhileLeader write was applied after one of a later term.
//
// It is safe for concurrent use.
type history struct {
	t *testing.T
	// overloaded counts the writes that failed with node.ErrOverloaded.
	overloaded atomic.Int64

	mu sync.Mutex
	// observed is the highest value of each counter that an operation has returned.
	observed map[string]int
	writes   []*operation
	// counts is indexed by operation.kind.
	counts map[string]outcomes
}

type outcomes struct{ ok, unknown, failed int }

// operation is a read or a write.
type operation struct {
	kind string
	key  string
	// id identifies a write. It is 0 for a read.
	id int
	// atLeast is the lowest valid result.
	atLeast int
	// term is the term of a WhileLeader write, and otherwise 0.
	term uint64

	result int
	err    error
}

// isUnknown reports whether the outcome is unknown. The HTTP and Redis clients also return client.ErrUnknown.
func (op *operation) isUnknown() bool {
	return errors.Is(op.err, client.ErrUnknown) || errors.Is(op.err, node.ErrUnknown)
}

func newHistory(t *testing.T) *history {
	return &history{t: t, observed: map[string]int{}, counts: map[string]outcomes{}}
}

func (h *history) startRead(kind, key string) *operation {
	h.mu.Lock()
	defer h.mu.Unlock()
	return &operation{kind: kind, key: key, atLeast: h.observed[key]}
}

func (h *history) startWrite(kind, key string) *operation {
	h.mu.Lock()
	defer h.mu.Unlock()
	op := &operation{kind: kind, key: key, id: len(h.writes) + 1, atLeast: h.observed[key] + 1}
	h.writes = append(h.writes, op)
	return op
}

// finish records the outcome of an operation, and checks that its result is not stale.
func (h *history) finish(op *operation, result int, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	op.result, op.err = result, err
	count := h.counts[op.kind]
	switch {
	case err == nil:
		count.ok++
		h.observed[op.key] = max(h.observed[op.key], result)
		if result < op.atLeast {
			h.t.Errorf("%s of %q returned %d, want at least %d", op.kind, op.key, result, op.atLeast)
		}
	case op.isUnknown():
		count.unknown++
	default:
		count.failed++
		if op.id != 0 && errors.Is(err, node.ErrOverloaded) {
			h.overloaded.Add(1)
		}
	}
	h.counts[op.kind] = count
}

// checkOrder checks the finished writes of a pipeline. A write with an unknown outcome may be applied later.
func (h *history) checkOrder(sent []*operation) {
	var previous *operation
	for _, op := range sent {
		if op.err != nil {
			continue
		}
		if previous != nil && op.result <= previous.result {
			h.t.Errorf("%s %d was applied before write %d, which precedes it in its pipeline", op.kind, op.id, previous.id)
		}
		previous = op
	}
}

// checkTerms checks the order of a counter's WhileLeader writes, whatever their outcomes. All must have finished.
func (h *history) checkTerms(key string, applied map[int]appliedWrite) {
	writes := slices.DeleteFunc(slices.Clone(h.writes), func(op *operation) bool {
		return op.key != key || op.term == 0 || applied[op.id].Times == 0
	})
	slices.SortFunc(writes, func(a, b *operation) int { return applied[a.id].Result - applied[b.id].Result })

	var latest uint64
	for _, op := range writes {
		if op.term < latest {
			h.t.Errorf("%s %d of term %d was applied after a write of term %d", op.kind, op.id, op.term, latest)
		}
		latest = max(latest, op.term)
	}
}

// checkOutcomes compares the reported outcomes of a counter's writes with the final state. All operations must have finished.
func (h *history) checkOutcomes(key string, applied map[int]appliedWrite) {
	total := 0
	for _, op := range h.writes {
		if op.key != key {
			continue
		}
		got := applied[op.id]
		total += got.Times
		isValid := got.Times == 0
		if op.err == nil {
			isValid = got == appliedWrite{Times: 1, Result: op.result}
		} else if op.isUnknown() {
			isValid = got.Times <= 1
		}
		if !isValid {
			h.t.Errorf("%s %d returned (%d, %v), but was applied %d times, with result %d", op.kind, op.id, op.result, op.err, got.Times, got.Result)
		}
	}
	if h.observed[key] > total {
		h.t.Errorf("a client observed %q at %d, but its final value is %d", key, h.observed[key], total)
	}
}

// checkCoverage fails if some kind of operation never succeeded, because the other checks would then pass trivially.
func (h *history) checkCoverage() {
	h.t.Logf("%+v", h.counts)
	for kind, count := range h.counts {
		if count.ok == 0 {
			h.t.Errorf("no %s succeeded", kind)
		}
	}
}
