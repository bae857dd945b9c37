package footprint

import "testing"

func (s *span) height() int {
	if s == nil {
		return 0
	}
	return 1 + max(s.left.height(), s.right.height())
}

func TestEqualSpansKeepTheTreeBalanced(t *testing.T) {
	var x Index
	for range 1000 {
		x.insert(interval{}, nil)
	}
	if height := x.root.height(); height > 100 { // about 22 is expected
		t.Errorf("1,000 equal spans have a height of %d", height)
	}
}
