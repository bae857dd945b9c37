package system_test

import (
	"testing"

	"github.com/connectraft/connect/internal/system/inflight"
)

// A response that is not awaited yet must not fill the budget. Otherwise a caller that retries an earlier, dropped read would be
// blocked by its own later response.
func TestReadThatIsNotAwaitedCannotFillTheBudget(t *testing.T) {
	const limit = 1 << 20
	reads := inflight.New(limit).Of(true)
	if reads.TryAdd(limit, false) {
		t.Error("TryAdd(limit, false) = true, want false")
	}
	if !reads.TryAdd(2*limit, true) {
		t.Error("TryAdd(2*limit, true) = false on an empty budget, want true")
	}
}
