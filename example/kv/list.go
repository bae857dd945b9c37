package main

import (
	"github.com/connectraft/connect/example/kv/internal/sorted"
)

// list keeps its elements in a tree, sorted by position. Positions may have gaps; an element is found by its rank.
type list struct {
	collectionMeta
	items sorted.Map[int64, string]
}

func (*list) kind() kind        { return listKind }
func (l *list) size() int       { return l.items.Len() }
func (*list) empty() collection { return new(list) }

func (l *list) copy() collection { return &list{l.collectionMeta, *l.items.Copy()} }

// gap is the distance between the positions of pushed elements. At 100,000 pushes per second, positions overflow after 40 years.
const gap = 1 << 16

// end is one of the two ends of a list.
type end bool

const (
	left  end = false
	right end = true
)

func (l *list) push(at end, text string) {
	l.changes++
	if at == right {
		last, _, _ := l.items.Max()
		l.items.Set(last+gap, text)
		return
	}
	first, _, _ := l.items.Min()
	l.items.Set(first-gap, text)
}

func (l *list) pop(at end) (text string, ok bool) {
	l.countRemoval()
	if at == right {
		_, text, ok = l.items.PopMax()
		return text, ok
	}
	_, text, ok = l.items.PopMin()
	return text, ok
}

func (l *list) at(i int) string {
	_, text, _ := l.items.GetAt(i)
	return text
}

func (l *list) set(i int, text string) {
	position, _, _ := l.items.GetAt(i)
	l.items.Set(position, text)
	l.changes++
}

// insert adds an element before element i. If there is no free position between its neighbors, the following elements are shifted
// by one position, up to the next gap.
func (l *list) insert(i int, text string) {
	if i == l.size() {
		l.push(right, text)
		return
	}
	if i == 0 {
		l.push(left, text)
		return
	}
	l.changes++
	position, _, _ := l.items.GetAt(i)
	if before, _, _ := l.items.GetAt(i - 1); before < position-1 {
		l.items.Set(position-1, text)
		return
	}
	first := position
	for isTaken := true; isTaken; position++ {
		text, isTaken = l.items.Set(position, text)
	}
	if moved := int(position - first); moved > movedMax && moved > l.size()/16 {
		l.rebuild(0, l.size()) // otherwise every insert here would shift as many elements
	}
}

// movedMax is the number of elements that an insert may shift before a rebuild pays off.
const movedMax = 1000

// rebuild keeps the elements [from, to) and spaces their positions evenly.
func (l *list) rebuild(from, to int) {
	var kept list
	l.each(from, to, func(_ int, text string) bool {
		kept.push(right, text)
		return true
	})
	l.items = kept.items
}

// each calls f for the elements [from, to), until it returns false.
func (l *list) each(from, to int, f func(i int, text string) bool) {
	first, _, ok := l.items.GetAt(from)
	if !ok || from >= to {
		return
	}
	i := from
	l.items.Ascend(first, func(_ int64, text string) bool {
		i++
		return f(i-1, text) && i < to
	})
}

// trim keeps the elements [from, to).
func (l *list) trim(from, to int) {
	if to-from < l.size()/2 {
		l.rebuild(from, to)
		l.countRemoval()
		return
	}
	for range l.size() - to {
		l.pop(right)
	}
	for range from {
		l.pop(left)
	}
}

func (l *list) write(out *writer) {
	out.uvarint(uint64(l.size()))
	l.items.Scan(func(_ int64, text string) bool {
		out.text(text)
		return out.err == nil
	})
}

func (l *list) read(in *reader) {
	for count := in.uvarint(); count > 0 && in.err == nil; count-- {
		l.push(right, in.text())
	}
}
