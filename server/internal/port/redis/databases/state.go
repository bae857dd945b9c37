package databases

import (
	"errors"
	"fmt"
	"strconv"

	"github.com/connectraft/connect/server/internal/commands"
)

// The commands that a Keeper sends to the first group. They are words, so tools can show them, and an older program stops at them
// before it could misread a later command. They are not in the table of the service, so clients cannot call them.
//
//	databases.get              reads the set; isNew if the state has seen no write
//	databases.part keeper set  adds numbers to the set. The first time, the keys of database 0 go to database keeper. With the
//	                           keeper isNew it does nothing if there are such keys
//	databases.reserve number   takes a number out of the set, for a group. It fails if that database has keys
//
// The writes answer with the set as it was before. All numbers are decimal.
const (
	getCommand     = "databases.get"
	partCommand    = "databases.part"
	reserveCommand = "databases.reserve"

	isNew = "new"
)

// Feature is the name under which nodes tell each other that they know these commands.
const Feature = " databases"

// Commands has these commands. It never changes.
var Commands = commands.Table{
	getCommand:     {Name: getCommand, Arity: 1, Kind: commands.Read},
	partCommand:    {Name: partCommand, Arity: 3, Kind: commands.Write, Frees: true},
	reserveCommand: {Name: reserveCommand, Arity: 2, Kind: commands.Write, Frees: true},
}

// IsCommand reports whether a name is in Commands. It is faster than the map.
func IsCommand(name string) bool {
	return name == getCommand || name == partCommand || name == reserveCommand
}

// State is the part of server.DatabaseMachine that this package needs.
type State interface {
	Databases() uint64
	SetDatabases(set uint64)
	IsEmpty(database int) bool
	Swap(a, b int)
	VersionIn(database int, key string) uint64
}

// Run executes one of Commands. isUsed says that the state has applied a write or read a snapshot. Nodes may differ in that, so only the
// read depends on it.
func Run(state State, w commands.Words, isUsed bool) (answer string, err error) {
	set := Set(state.Databases())
	if w.Name == getCommand && !isUsed {
		return isNew, nil
	}
	if w.Name != getCommand {
		number, err := strconv.ParseUint(string(w.Args[len(w.Args)-1]), 10, 64)
		switch {
		case err != nil:
			return "", err
		case w.Name == partCommand:
			part(state, string(w.Args[0]), Set(number))
		case !set.Has(number):
		case !state.IsEmpty(int(number)):
			return "", errors.New("the database has keys")
		default:
			state.SetDatabases(uint64(set &^ Only(number)))
		}
	}
	return strconv.FormatUint(uint64(set), 10), nil
}

func part(state State, keeper string, added Set) {
	set := Set(state.Databases())
	switch {
	case set.IsParted():
	case keeper == isNew && !state.IsEmpty(0):
		return // a write through a node that has met an older program came first
	case keeper == "1":
		state.Swap(0, 1)
	}
	state.SetDatabases(uint64(set | added))
}

// Resolve returns the database that a number of SELECT means now.
func Resolve(state State, number uint64) (database uint64, err error) {
	switch set := Set(state.Databases()); {
	case set.Has(number):
		return number, nil
	case number <= 1:
		return 0, nil
	}
	return 0, fmt.Errorf("number %d has gone to a group since this connection chose it; not applied, send SELECT again", number)
}

// partedMark changes all versions when the databases are parted, and those of a database when its number goes to a group. So a
// transaction that has watched a key before fails, and a command that waits is tried again.
const partedMark = 0x9e3779b97f4a7c15

// Version returns the version of a key by its [Set.Name].
func Version(state State, name string) uint64 {
	set := Set(state.Databases())
	if !set.IsParted() {
		return state.VersionIn(0, name)
	}
	database, key := split(name)
	if !set.Has(database) {
		return 0
	}
	return state.VersionIn(int(database), key) ^ partedMark
}
