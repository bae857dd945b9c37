// Package databases determines which SELECT numbers are databases in group 1 and which are groups; see server.RESPDatabases.
//
// The layout is a [Set] in the replicated state of group 1. Each command is checked against it at apply time, so a lagging node or
// an outdated SELECT cannot write to the wrong database. A [Manager] updates it at bootstrap, when an operator splits the keyspace
// with PARTDB, and when a group is created.
package databases

import (
	"math/bits"
	"strings"
)

// CountMax is the maximum number of databases.
const CountMax = 64

// Set is a bitmap of database numbers. The empty set means that the keyspace is not split: 0 and 1 both select database 0, and all
// other numbers are groups.
type Set uint64

// All returns the numbers below count.
func All(count int) Set { return ^Set(0) >> (CountMax - count) }

// Only returns the set of one number, or the empty set if the number is too large.
func Only(number uint64) Set { return 1 << number }

// Has reports whether a number is in the set.
func (s Set) Has(number uint64) bool { return s&Only(number) != 0 }

// Len returns the size of the set.
func (s Set) Len() int { return bits.OnesCount64(uint64(s)) }

// IsSplit reports whether the keyspace is split into databases.
func (s Set) IsSplit() bool { return s != 0 }

// WATCH and blocking commands look up key versions by a single name. Before the split, that is the key itself. Afterwards it is
// namePrefix, a database byte and the key, unless IsUnqualified is true.
const namePrefix = "\xff\x00db"

// IsUnqualified reports whether a key needs no prefix even after the split.
func IsUnqualified(database uint64, key string) bool {
	return database == 0 && !strings.HasPrefix(key, namePrefix)
}

// Name returns the qualified name used to look up a key's version.
func (s Set) Name(database uint64, key string) string {
	if !s.IsSplit() || IsUnqualified(database, key) {
		return key
	}
	return namePrefix + string([]byte{byte(database)}) + key
}

// parseName is the inverse of Name for a split keyspace.
func parseName(name string) (database uint64, key string) {
	if rest, ok := strings.CutPrefix(name, namePrefix); ok && rest != "" {
		return uint64(rest[0]), rest[1:]
	}
	return 0, name
}
