package inflight_test

import (
	"testing"

	"github.com/connectraft/connect/internal/system/inflight"
)

// A caller that repeats a dropped read would otherwise wait for its own later response.
func TestReadThatIsNotAwaitedCannotFillTheBudget(t *testing.T) {
	const limit = 1 << 20
	reads := inflight.New(limit).Of(true)
	if reads.TryAdd(limit, false) {
		t.Error("a response that is not awaited has filled the budget")
	}
	if !reads.TryAdd(2*limit, true) {
		t.Error("an awaited response does not fit an empty budget")
	}
}
