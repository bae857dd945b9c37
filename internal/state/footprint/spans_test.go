package footprint_test

import (
	"reflect"
	"testing"

	"github.com/connectraft/connect/internal/state/footprint"
	"github.com/connectraft/connect/statemachine"
)

// measureTree returns the size and height of a tree of spans. It uses reflection, because an
// in-package test would make Go compile package statemachine a second time.
func measureTree(span reflect.Value) (size, height int) {
	if span.IsNil() {
		return 0, 0
	}
	leftSize, leftHeight := measureTree(span.Elem().FieldByName("left"))
	rightSize, rightHeight := measureTree(span.Elem().FieldByName("right"))
	return 1 + leftSize + rightSize, 1 + max(leftHeight, rightHeight)
}

func TestEqualSpansKeepTheTreeBalanced(t *testing.T) {
	type state = statemachine.Map[int, int]
	read := statemachine.Read("len", func(s *state, _ bool) (int, error) { return s.Len(), nil })
	tracker := trackerOf(must(statemachine.NewMachine(func() *state { return new(state) }, read)))
	x := footprint.NewIndex(tracker)
	for range 1000 {
		tracker.Run(&footprint.Read{OnStale: func() {}}, func() { x.Key(0) })
	}

	size, height := measureTree(reflect.ValueOf(x).Elem().FieldByName("root"))
	if size != 1000 || height > 100 { // a height of about 22 is expected
		t.Errorf("%d equal spans have a height of %d, want 1,000 with at most 100", size, height)
	}
}
