package statemachine

import (
	"cmp"
	"slices"
)

// indexLoop lets a loop over an index skip the rows that it has visited, if its body moves them
// ahead. It stores only the rows that move, so a loop that only reads needs no memory.
//
// Invariant: a row that is not in moved has been visited exactly if its position is between first
// and last.
type indexLoop struct {
	// first and last are the first and the latest position that the loop has reached.
	first, last string
	// moved reports whether a row has been visited, by the text of its table key.
	moved map[string]bool
}

// setRunning adds a loop to x.loops, or removes it.
func (x *boundIndex) setRunning(loop *indexLoop, isRunning bool) {
	x.loopsMu.Lock()
	defer x.loopsMu.Unlock()
	if isRunning {
		x.loops = append(x.loops, loop)
	} else {
		x.loops = slices.DeleteFunc(x.loops, func(l *indexLoop) bool { return l == loop })
	}
}

// advance records that the loop has reached a row, and reports whether it must be visited.
func (l *indexLoop) advance(row, position string) bool {
	l.first, l.last = cmp.Or(l.first, position), position
	wasVisited, hasMoved := l.moved[row]
	if hasMoved {
		l.moved[row] = true
	}
	return !wasVisited
}

// beforeMove records that a row leaves a position. That of a new row precedes all others.
func (l *indexLoop) beforeMove(row, position string) {
	if l.moved == nil {
		l.moved = map[string]bool{}
	}
	if _, hasMoved := l.moved[row]; !hasMoved {
		l.moved[row] = min(l.first, l.last) <= position && position <= max(l.first, l.last)
	}
}
