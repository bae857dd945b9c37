package slow

import (
	"slices"
	"testing"
)

func TestFollowerWithALongerRoundTripDoesNotDelayATransfer(t *testing.T) {
	moves, _, _ := scenario{sample: func(m sampleInput) Sample {
		switch {
		case m.id == 3:
			return Sample{Sync: ms, Link: 24 * ms}
		case m.id == 1 && m.second > 100:
			return Sample{Sync: 200 * ms}
		}
		return Sample{Sync: ms}
	}}.run()
	if want := []string{"106:1>2"}; !slices.Equal(moves, want) {
		t.Errorf("transfers = %v, want %v", moves, want)
	}
}
