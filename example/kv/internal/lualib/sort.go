package lualib

import lua "github.com/yuin/gopher-lua"

// A sorter implements median-of-three quicksort. The sort is unstable and scripts can observe the order of equal elements, so it
// performs exactly the same comparisons as Lua 5.1.
type sorter struct {
	call
	t     *Table
	order *lua.LFunction // comparator; nil means the < operator
}

func tableSort(c call) int {
	s := sorter{call: c, t: c.table(1)}
	if c.has(2) {
		s.order = c.callback(2)
	}
	s.sort(1, c.length(s.t))
	return 0
}

// sort recurses only into the smaller partition, which bounds the stack depth.
func (s sorter) sort(first, last int64) {
	for first < last {
		middle := (first + last) / 2
		s.swapIf(last, first)
		if last-first > 1 && !s.swapIf(middle, first) {
			s.swapIf(last, middle)
		}
		if last-first < 3 {
			return
		}
		if at := s.partition(first, middle, last); at-first < last-at {
			s.sort(first, at-1)
			first = at + 1
		} else {
			s.sort(at+1, last)
			last = at - 1
		}
	}
}

// partition uses the middle element as the pivot and returns its final index.
func (s sorter) partition(first, middle, last int64) int64 {
	pivot := element(s.t, middle)
	s.swap(middle, last-1)
	for up, down := first+1, last-2; ; up, down = up+1, down-1 {
		for ; s.less(element(s.t, up), pivot); up++ {
			s.expect(up <= last)
		}
		for ; s.less(pivot, element(s.t, down)); down-- {
			s.expect(down >= first)
		}
		if down < up {
			s.swap(last-1, up)
			return up
		}
		s.swap(up, down)
	}
}

func (s sorter) expect(inRange bool) {
	if !inRange {
		s.fail("invalid order function for sorting")
	}
}

// swapIf swaps two elements if the first is less than the second.
func (s sorter) swapIf(i, j int64) bool {
	less := s.less(element(s.t, i), element(s.t, j))
	if less {
		s.swap(i, j)
	}
	return less
}

func (s sorter) swap(i, j int64) {
	a, b := element(s.t, i), element(s.t, j)
	s.set(s.t, lua.LNumber(i), b)
	s.set(s.t, lua.LNumber(j), a)
}

func (s sorter) less(a, b lua.LValue) bool {
	if s.order != nil {
		s.spend(4, 0)
		return lua.LVAsBool(invoke(s.L, s.order, a, b))
	}
	s.meter.Spend(min(keySteps(a), keySteps(b)), 0)
	if a.Type() != b.Type() {
		s.raise("attempt to compare " + a.Type().String() + " with " + b.Type().String())
	}
	switch a := a.(type) {
	case lua.LNumber:
		return a < b.(lua.LNumber)
	case lua.LString:
		return a < b.(lua.LString)
	}
	method := s.metamethod(a, "__lt")
	if method == lua.LNil || method != s.metamethod(b, "__lt") {
		s.raise("attempt to compare two " + a.Type().String() + " values")
	}
	if method.Type() == lua.LTFunction {
		return lua.LVAsBool(invoke(s.L, method, a, b))
	}
	handler := s.metamethod(method, "__call")
	if handler.Type() != lua.LTFunction {
		s.raise("attempt to call a " + method.Type().String() + " value")
	}
	return lua.LVAsBool(invoke(s.L, handler, method, a, b))
}
