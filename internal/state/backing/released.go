package backing

import (
	"errors"
	"fmt"
	"reflect"
	"slices"

	"github.com/connectraft/connect/internal/state/tree"
)

// These are the failures that [Scope.DetectsLostChanges] enables.
var (
	ErrLostChange      = errors.New("an element was modified after the callback of DeleteFunc had returned, so the change is lost on disk")
	ErrModifiedScanned = errors.New("an element was modified after Scan had yielded it, so the change can be lost")
)

// releasedElement is an element with its checksum at the time of [Map.Release].
type releasedElement struct {
	elem reflect.Value
	sums []uint64
	err  error // reported if the element changes
}

func (m *Map) recordRelease(sortKey string, pair any, err error) {
	if m.released == nil {
		m.released = map[string][]releasedElement{}
	}
	_, elem := tree.Fields(pair)
	m.released[sortKey] = append(m.released[sortKey], releasedElement{elem, m.Field.ElementSums(elem), err})
}

// checkReleased aborts the command if it has modified a released element.
func (m *Map) checkReleased() {
	for _, elements := range m.released {
		for _, e := range elements {
			if !slices.Equal(e.sums, m.Field.ElementSums(e.elem)) {
				m.Scope.Abort(fmt.Errorf("%s: %w", m.Field.Name, e.err))
			}
		}
	}
	m.released = nil
}
