package main

import (
	"maps"
	"testing"
)

func TestSummaryDetectsWrongStates(t *testing.T) {
	summarize := func(votes map[string]int) summary {
		return inspectState(inspectArgs{Summarize: true}, 0, maps.All(votes)).Summary
	}
	a, b, c := nameOf(0), nameOf(1), nameOf(2)
	correct := summarize(map[string]int{a: 1, b: 2})

	for mistake, votes := range map[string]map[string]int{
		"lost key":       {b: 2},
		"extra key":      {a: 1, b: 2, c: 0},
		"wrong key":      {c: 1, b: 2},
		"lost vote":      {a: 1, b: 1},
		"duplicate vote": {a: 1, b: 3},
		"misplaced vote": {a: 2, b: 1},
	} {
		if summarize(votes) == correct {
			t.Errorf("%s: the summary equals that of the correct state, %+v", mistake, correct)
		}
	}
}
