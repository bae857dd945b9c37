package overview_test

import (
	"testing"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/overview"
)

// Watcher statistics are summed over the members that report them.
// The third member runs a release that reports no watchers, and later becomes unreachable.
func TestWatchersAreSummed(t *testing.T) {
	t.Parallel()
	responses := three()
	responses[0].Status.Watchers = &admin.Watchers{Count: 7, Limit: 10, Reads: 2, Bytes: 100, LimitBytes: 1000, Updates: 50, Refused: 1}
	responses[1].Status.Watchers = &admin.Watchers{Count: 5, Limit: 10, Reads: 1, Bytes: 30, LimitBytes: 1000, Updates: 9, Refused: 2}
	want := overview.Watchers{Count: 12, Reads: 3, Bytes: 130, Updates: 59, Rejected: 3, UpdateRate: -1}
	if got := overview.Of(responses, nil, "").Watchers; got != want {
		t.Errorf("without a history: got %+v, want %+v", got, want)
	}
	addRecent(responses, 1)
	setDown(responses, 3)
	for _, test := range []struct{ first, second, sum float64 }{{4, 1.5, 5.5}, {4, -1, 4}, {-1, 0, 0}, {-1, -1, -1}} {
		responses[0].Status.Recent.TimeSeries.Updates = []float64{99, test.first}
		responses[1].Status.Recent.TimeSeries.Updates = []float64{test.second}
		want.UpdateRate = test.sum
		if got := overview.Of(responses, nil, "").Watchers; got != want {
			t.Errorf("rates %v and %v: got %+v, want %+v", test.first, test.second, got, want)
		}
	}
}

func TestMemberNearWatcherLimit(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		counts [3]int
		bytes  [3]int64
		want   string
	}{
		{[3]int{79, 79, 79}, [3]int64{790, 790, 790}, ""},
		{[3]int{0, 80, 0}, [3]int64{}, "member 2 uses 80 % of limits.subscribers"},
		{[3]int{85, 90, 95}, [3]int64{0, 990, 0}, "member 2 uses 99 % of limits.subscribed_bytes"},
	} {
		responses := three()
		for i := range responses {
			responses[i].Status.Watchers = &admin.Watchers{Count: test.counts[i], Limit: 100, Bytes: test.bytes[i], LimitBytes: 1000}
		}
		if got := overview.Of(responses, nil, "").Watchers.Warning; got != test.want {
			t.Errorf("%v watchers with %v bytes: got %q, want %q", test.counts, test.bytes, got, test.want)
		}
	}
}
