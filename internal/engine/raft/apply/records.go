package apply

import (
	"fmt"

	"github.com/connectraft/connect/internal/engine/contract"
)

// PositionOf returns the position and the catalog of a state on disk, from the records that were committed with it.
func PositionOf(records []contract.Record) (Position, *Catalog, error) {
	s := (&State{sessions: newSessions()}).emptyAt(Position{})
	if err := s.readRecords(records); err != nil {
		return Position{}, nil, fmt.Errorf("apply: metadata records of the on-disk state: %w", err)
	}
	return s.Position(), s.Catalog(), nil
}
