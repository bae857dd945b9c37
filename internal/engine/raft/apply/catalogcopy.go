package apply

import (
	"encoding/binary"
	"io"
)

// These functions let a reader of backups follow which groups exist, without a state machine.

// ReadCatalog returns the catalog in the stream of a snapshot. It reads only the beginning of the stream.
func ReadCatalog(r io.Reader) (*Catalog, error) {
	s := (&State{sessions: newSessions()}).emptyAt(Position{})
	if _, err := s.readHead(r); err != nil {
		return nil, err
	}
	return s.Catalog(), nil
}

// ParseCatalogCommand returns the group that a system command creates or removes. ok is false for other system commands.
func ParseCatalogCommand(command []byte) (group uint64, removes, ok bool) {
	if len(command) < 3 || command[0] != systemCatalog || command[1] > catalogRemove {
		return 0, false, false
	}
	group, size := binary.Uvarint(command[2:])
	return group, command[1] == catalogRemove, size > 0
}

// After returns the catalog as it is after a catalog command. A group that CreateGroup creates has no initial members.
func (c *Catalog) After(command []byte) (*Catalog, error) {
	next := catalog{Catalog: *c.clone()}
	_, err := next.apply(command[1:], 0, nil)
	return &next.Catalog, err
}
