// Package block is the encoding of transactions: several commands that are stored in the log as one, and that are
// applied with nothing in between.
package block

import (
	"encoding/binary"
	"errors"

	"github.com/connectraft/connect/internal/system/codec"
)

// Block is a list of commands that are applied together if the guard allows it.
type Block struct {
	Guard Guard
	Parts []Part
}

// Part is a command of a block, encoded as it would be on its own.
type Part struct {
	IsRead  bool
	Command []byte
}

// Guard names what must be unchanged since the client's WATCH. The zero value allows everything.
type Guard struct {
	// After is the index of the log that the client has seen. Nothing may have been applied between it and the block. 0
	// = only Keys is checked.
	After uint64
	Keys  []Key
}

// IsZero reports whether the guard allows everything.
func (g *Guard) IsZero() bool { return g.After == 0 && len(g.Keys) == 0 }

// Key is a key with the version that the client has seen.
type Key struct {
	Name    string
	Version uint64
}

// A block as it stands in the log, with varints:
//
//	 0        1
//	+--------+-------+-------+--------+- - --+---------+- - -+-------+------+--------+- - - -+- - -
//	| format | after | count | length | name | version | ... | count | kind | length | command | ...
//	+--------+-------+-------+--------+- - --+---------+- - -+-------+------+--------+- - - -+- - -
//
// format is 5, which no other command begins with, and kind is 1 for a read and 0 for a write. The first count is that
// of the keys, the second that of the commands.
const format = 5

// ErrMalformed says that bytes are no block, or not of this version.
var ErrMalformed = errors.New("malformed block")

// Is reports whether a command is a block.
func Is(command []byte) bool { return len(command) > 0 && command[0] == format }

// Append appends the encoding of a block.
func (b *Block) Append(dst []byte) []byte {
	dst = binary.AppendUvarint(append(dst, format), b.Guard.After)
	dst = binary.AppendUvarint(dst, uint64(len(b.Guard.Keys)))
	for _, k := range b.Guard.Keys {
		dst = binary.AppendUvarint(codec.AppendString(dst, k.Name), k.Version)
	}
	dst = binary.AppendUvarint(dst, uint64(len(b.Parts)))
	for _, p := range b.Parts {
		kind := byte(0)
		if p.IsRead {
			kind = 1
		}
		dst = append(binary.AppendUvarint(append(dst, kind), uint64(len(p.Command))), p.Command...)
	}
	return dst
}

// Parse is the inverse of Append. The commands alias src.
func Parse(src []byte) (*Block, error) {
	r := codec.NewReader(src)
	if r.U8() != format {
		return nil, ErrMalformed
	}
	b := &Block{Guard: Guard{After: r.Uvarint()}}
	for range r.Uvarint() {
		if b.Guard.Keys = append(b.Guard.Keys, Key{r.String(), r.Uvarint()}); r.Failed() {
			return nil, ErrMalformed
		}
	}
	for range r.Uvarint() {
		kind := r.U8()
		if b.Parts = append(b.Parts, Part{kind == 1, r.Bytes()}); r.Failed() || kind > 1 {
			return nil, ErrMalformed
		}
	}
	if !r.Done() {
		return nil, ErrMalformed
	}
	return b, nil
}
