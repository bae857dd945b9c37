package lualib

import (
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// A matcher searches a subject for a pattern. It backtracks without recursion, and charges for every item that it tries.
type matcher struct {
	call
	*pattern
	subject  string
	anchored bool
	match    span
	spans    [maxCaptures]span
	choices  []choice // backtracking stack; at most one entry per item
	charged  int      // number of choices already charged to the meter
}

type span struct{ from, to int }

// A choice is a backtracking point: an item with alternative matches, and the span that it currently matches.
type choice struct {
	item int
	span
}

func (c call) newMatcher(subject, text string) *matcher {
	text, anchored := strings.CutPrefix(text, "^")
	c.spend(8, 0)
	return &matcher{call: c, pattern: c.compile(text), subject: subject, anchored: anchored}
}

// search finds the first match that starts at or after from.
func (m *matcher) search(from int) bool {
	for ; from <= len(m.subject); from++ {
		if found := m.matchAt(from); found || m.anchored {
			return found
		}
	}
	return false
}

func (m *matcher) matchAt(from int) bool {
	m.choices = m.choices[:0]
	at := from
	for i := 0; i < len(m.items); i++ {
		m.meter.Spend(1, 0)
		var ok bool
		if at, ok = m.advance(i, at); !ok {
			if i, at, ok = m.backtrack(); !ok {
				return false
			}
		}
	}
	m.match = span{from, at}
	return true
}

// advance tries the first alternative of item i at offset at, and returns the end of the match.
func (m *matcher) advance(i, at int) (int, bool) {
	it, s := &m.items[i], m.subject
	switch it.kind {
	case single:
		return at + 1, at < len(s) && it.set.has(s[at])
	case optional, greedy:
		if it.kind == optional {
			s = s[:min(at+1, len(s))]
		}
		end := skipAll(s, at, &it.set)
		if end > at {
			m.meter.Spend((end-at)/8, 0)
			m.choose(choice{i, span{at, end}})
		}
		return end, true
	case lazy:
		m.choose(choice{i, span{at, at}})
	case captureStart:
		m.spans[it.capture].from = at
	case captureEnd:
		m.spans[it.capture].to = at
	case backReference:
		if m.captures[it.capture] == position {
			return at, false
		}
		earlier := m.part(m.spans[it.capture])
		m.meter.Spend(len(earlier)/bytesPerStep, 0)
		return at + len(earlier), strings.HasPrefix(s[at:], earlier)
	case balanced:
		return m.balance(it, at)
	case frontier:
		return at, !it.set.has(byteAt(s, at-1)) && it.set.has(byteAt(s, at))
	case endAnchor:
		return at, at == len(s)
	case malformed:
		m.fail("%s", m.syntaxError)
	}
	return at, true
}

// choose pushes a backtracking point. The first 64 are not charged, since they are small and freed when the call returns.
func (m *matcher) choose(c choice) {
	if m.choices = append(m.choices, c); len(m.choices) > 64+m.charged {
		m.charged++
		m.meter.Spend(0, itemBytes)
	}
}

// backtrack tries the next alternative of the most recent choice that has one, and returns its item and new end offset.
func (m *matcher) backtrack() (i, at int, ok bool) {
	for ; len(m.choices) > 0; m.choices = m.choices[:len(m.choices)-1] {
		c := &m.choices[len(m.choices)-1]
		switch it := &m.items[c.item]; {
		case it.kind != lazy && c.to > c.from:
			c.to--
			return c.item, c.to, true
		case it.kind == lazy && c.to < len(m.subject) && it.set.has(m.subject[c.to]):
			c.to++
			return c.item, c.to, true
		}
	}
	return 0, 0, false
}

func (m *matcher) balance(it *item, at int) (int, bool) {
	if at == len(m.subject) || m.subject[at] != it.left {
		return at, false
	}
	end, depth := at+1, 1
	for ; end < len(m.subject) && depth > 0; end++ {
		switch m.subject[end] {
		case it.right:
			depth--
		case it.left:
			depth++
		}
	}
	m.meter.Spend((end-at)/8, 0)
	return end, depth == 0
}

func (m *matcher) part(s span) string { return m.subject[s.from:s.to] }

// captured returns a capture of the last match. In a pattern without captures, the first is the whole match.
func (m *matcher) captured(i int) lua.LValue {
	switch {
	case i == 0 && len(m.captures) == 0:
		return m.value(m.part(m.match))
	case i >= len(m.captures):
		m.fail("invalid capture index")
	case m.captures[i] == unfinished:
		m.fail("unfinished capture")
	case m.captures[i] == position:
		return lua.LNumber(m.spans[i].from + 1)
	}
	return m.value(m.part(m.spans[i]))
}

// results returns all captures. If least is 1, a pattern without captures yields the entire match.
func (m *matcher) results(least int) []lua.LValue {
	values := make([]lua.LValue, max(least, len(m.captures)))
	for i := range values {
		values[i] = m.captured(i)
	}
	return values
}

// byteAt returns s[at], or 0 if at is out of range.
func byteAt(s string, at int) byte {
	if at < 0 || at >= len(s) {
		return 0
	}
	return s[at]
}
