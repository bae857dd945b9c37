package feed_test

import (
	"testing"

	"github.com/connectraft/connect/internal/state/feed"
)

func TestDistance(t *testing.T) {
	for _, tc := range []struct {
		after, head string
		want        int
	}{
		{"2-20", "5-50", 3},
		{"2-20", "3-20", 1}, // one log entry
		{"5-50", "5-50", 0},
		{"6-60", "5-50", 0},
		{"2-60", "5-50", 0}, // the topic was replaced after the head was read
		{"2", "5-50", 0},
		{feed.Oldest, "5-50", 0},
		{feed.End, "5-50", 0},
		{"2-20", "", 0}, // the head is an error
	} {
		if got := feed.Distance(tc.after, tc.head); got != tc.want {
			t.Errorf("Distance(%q, %q) = %d, want %d", tc.after, tc.head, got, tc.want)
		}
	}
}
