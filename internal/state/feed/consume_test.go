package feed_test

import (
	"slices"
	"testing"

	"github.com/connectraft/connect/internal/state/feed"
)

// Consume may skip ReadIndex only if the watched head is beyond the cursor. Otherwise the replica might lack the cursor's offset, and would
// report a history reset.
func TestOnlyAHeadBeyondTheCursorSkipsReadIndex(t *testing.T) {
	type read struct {
		after    string
		minIndex uint64
		next     string
	}
	heads := []feed.Head{{Cursor: "2-20", Index: 12}, {Cursor: "4-40", Index: 14}, {Cursor: "5-50", Index: 15},
		{Cursor: "6-60", Index: 16}, {Cursor: "6-99", Index: 17}}
	want := []read{
		{"2-20", 0, "2-20"},  // the first page, at the head
		{"2-20", 14, "3-30"}, // a full page
		{"3-30", 0, "6-60"},  // the rest of the backlog; the read overtakes the watch
		{"6-60", 0, "6-60"},  // head 5 lags, and head 6 then needs no read
		{"6-60", 0, "6-60"},  // the same offset with another time
	}
	var got []read
	err := feed.Consume("2-20", func(yield func(feed.Head, error) bool) {
		for _, head := range heads {
			if !yield(head, nil) {
				return
			}
		}
	}, func(after string, minIndex uint64) (string, error) {
		next := want[min(len(got), len(want)-1)].next
		got = append(got, read{after, minIndex, next})
		return next, nil
	})
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("reads = %v, %v; want %v", got, err, want)
	}
}
