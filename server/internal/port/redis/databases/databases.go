// Package databases decides which numbers of SELECT are databases of the first group, and which are groups; see server.RESPDatabases.
//
// The answer is a [Set] in the state of the first group, which changes only by the commands of state.go. The state also checks each
// command against it, so a node that lags, or a client whose SELECT is old, cannot write to the wrong place. keeper.go proposes these
// commands: when a cluster begins, when its operator parts the databases, and when a group is created.
package databases

import (
	"math/bits"
	"strings"
)

// CountMax is how many databases a Set has room for.
const CountMax = 64

// Set has bit n set if number n is a database. The empty set says that the databases are not parted: 0 and 1 both mean database 0,
// and all other numbers are groups.
type Set uint64

// All returns the numbers below count.
func All(count int) Set { return ^Set(0) >> (CountMax - count) }

// Only returns the set of one number, or the empty set if the number is too large.
func Only(number uint64) Set { return 1 << number }

// Has reports whether a number is in the set.
func (s Set) Has(number uint64) bool { return s&Only(number) != 0 }

// Len returns how many numbers the set has.
func (s Set) Len() int { return bits.OnesCount64(uint64(s)) }

// IsParted reports whether the databases are apart.
func (s Set) IsParted() bool { return s != 0 }

// WATCH and commands that wait ask for the version of a key by one name. Until the databases are parted that name is the key, as in
// earlier releases. Afterwards it is namePrefix, a byte for the database, and the key, unless IsOwnName is true.
const namePrefix = "\xff\x00db"

// IsOwnName reports whether a key is its own name, whether or not the databases are parted.
func IsOwnName(database uint64, key string) bool {
	return database == 0 && !strings.HasPrefix(key, namePrefix)
}

// Name returns the name by which the version of a key is asked for.
func (s Set) Name(database uint64, key string) string {
	if !s.IsParted() || IsOwnName(database, key) {
		return key
	}
	return namePrefix + string([]byte{byte(database)}) + key
}

// split is the inverse of Name, for parted databases.
func split(name string) (database uint64, key string) {
	if rest, ok := strings.CutPrefix(name, namePrefix); ok && rest != "" {
		return uint64(rest[0]), rest[1:]
	}
	return 0, name
}
