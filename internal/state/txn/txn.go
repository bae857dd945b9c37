// Package txn encodes transactions (MULTI/EXEC): several commands that are logged as one and applied atomically.
package txn

import (
	"encoding/binary"
	"errors"
	"time"

	"github.com/connectraft/connect/internal/engine/firstbyte"
	"github.com/connectraft/connect/internal/system/codec"
)

// ReadTime is how long the reads of a transaction may take together. Nothing else is applied meanwhile, on any replica.
var ReadTime = 5 * time.Second // a variable for tests

// Txn is a transaction. Its commands are applied only if Guard holds.
type Txn struct {
	Guard Guard
	Parts []Part
}

// Part is one command of a transaction, in its usual encoding.
type Part struct {
	IsRead  bool
	Command []byte
}

// Guard is a transaction's precondition, set by WATCH. The zero value always holds.
type Guard struct {
	// After, if nonzero, is the log index that the client observed. The guard fails if any command has been applied since.
	After uint64
	Keys  []Key
}

// IsZero reports whether the transaction is unconditional.
func (g *Guard) IsZero() bool { return g.After == 0 && len(g.Keys) == 0 }

// Key is a watched key and the version that the client observed.
type Key struct {
	Name    string
	Version uint64
}

// The log encoding of a transaction, in which counts, lengths and versions are varints:
//
//	 0        1
//	+--------+-------+-------+--------+- - --+---------+- - -+-------+------+--------+- - - -+- - -
//	| format | after | count | length | name | version | ... | count | kind | length | command | ...
//	+--------+-------+-------+--------+- - --+---------+- - -+-------+------+--------+- - - -+- - -
//
// format distinguishes a transaction from all other commands. kind is 1 for a read and 0 for a write. The first count is the
// number of keys, and the second the number of commands.
const format = firstbyte.Transaction

// ErrMalformed is returned for an invalid or unsupported encoding.
var ErrMalformed = errors.New("malformed block")

// Is reports whether a command is a transaction.
func Is(command []byte) bool { return len(command) > 0 && command[0] == format }

// Append appends the encoding of b to dst.
func (t *Txn) Append(dst []byte) []byte {
	dst = binary.AppendUvarint(append(dst, format), t.Guard.After)
	dst = binary.AppendUvarint(dst, uint64(len(t.Guard.Keys)))
	for _, k := range t.Guard.Keys {
		dst = binary.AppendUvarint(codec.AppendString(dst, k.Name), k.Version)
	}
	dst = binary.AppendUvarint(dst, uint64(len(t.Parts)))
	for _, p := range t.Parts {
		kind := byte(0)
		if p.IsRead {
			kind = 1
		}
		dst = append(binary.AppendUvarint(append(dst, kind), uint64(len(p.Command))), p.Command...)
	}
	return dst
}

// Parse is the inverse of Append. The commands alias src.
func Parse(src []byte) (*Txn, error) {
	r := codec.NewReader(src)
	if r.U8() != format {
		return nil, ErrMalformed
	}
	b := &Txn{Guard: Guard{After: r.Uvarint()}}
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
