package databases

import (
	"errors"
	"fmt"
	"strconv"

	"github.com/connectraft/connect/server/internal/commands"
)

// A Manager sends these commands to group 1. They are encoded as RESP commands, so tools can display them, and an older binary stops
// at them instead of misinterpreting later entries. They are not in the service's table, so clients cannot call them.
//
// "databases.get" returns the set, or isNew if no write has been applied.
//
// "databases.part target set" adds numbers to the set. The first call moves the keys of database 0 to database target. If target is
// isNew and such keys exist, it does nothing.
//
// "databases.reserve number" removes a number from the set for use by a group. It fails if that database has keys.
//
// The writes return the previous set. All numbers are decimal.
const (
	getCommand     = "databases.get"
	splitCommand   = "databases.part"
	reserveCommand = "databases.reserve"

	isNew = "new"
)

// Feature is announced by nodes that support these commands.
const Feature = " databases"

// Commands declares these commands. It must not be modified.
var Commands = commands.Table{
	getCommand:     {Name: getCommand, Arity: 1, Kind: commands.Read},
	splitCommand:   {Name: splitCommand, Arity: 3, Kind: commands.Write, Frees: true},
	reserveCommand: {Name: reserveCommand, Arity: 2, Kind: commands.Write, Frees: true},
}

// IsCommand reports whether a name is in Commands. It is faster than the map.
func IsCommand(name string) bool {
	return name == getCommand || name == splitCommand || name == reserveCommand
}

// State is the part of server.DatabaseMachine that this package needs.
type State interface {
	Databases() uint64
	SetDatabases(set uint64)
	IsEmpty(database int) bool
	Swap(a, b int)
	VersionIn(database int, key string) uint64
}

// Run executes one of Commands. isUsed is true if the state has applied a write or restored a snapshot. It may differ between
// nodes, so only the read depends on it.
func Run(state State, w commands.Request, isUsed bool) (response string, err error) {
	set := Set(state.Databases())
	if w.Name == getCommand && !isUsed {
		return isNew, nil
	}
	if w.Name != getCommand {
		number, err := strconv.ParseUint(string(w.Args[len(w.Args)-1]), 10, 64)
		switch {
		case err != nil:
			return "", err
		case w.Name == splitCommand:
			split(state, string(w.Args[0]), Set(number))
		case !set.Has(number):
		case !state.IsEmpty(int(number)):
			return "", errors.New("the database has keys")
		default:
			state.SetDatabases(uint64(set &^ Only(number)))
		}
	}
	return strconv.FormatUint(uint64(set), 10), nil
}

func split(state State, target string, added Set) {
	set := Set(state.Databases())
	switch {
	case set.IsSplit():
	case target == isNew && !state.IsEmpty(0):
		return // a node that detected an older binary has already proposed a write
	case target == "1":
		state.Swap(0, 1)
	}
	state.SetDatabases(uint64(set | added))
}

// Resolve maps a SELECT number to a database under the current layout.
func Resolve(state State, number uint64) (database uint64, err error) {
	switch set := Set(state.Databases()); {
	case set.Has(number):
		return number, nil
	case number <= 1:
		return 0, nil
	}
	return 0, fmt.Errorf("number %d has gone to a group since this connection chose it; not applied, send SELECT again", number)
}

// splitVersionMask makes key versions change when the keyspace is split or a database is replaced by a group. Transactions that
// watched those keys then fail, and blocked commands are retried.
const splitVersionMask = 0x9e3779b97f4a7c15

// Version returns the version of a key by its [Set.Name].
func Version(state State, name string) uint64 {
	set := Set(state.Databases())
	if !set.IsSplit() {
		return state.VersionIn(0, name)
	}
	database, key := parseName(name)
	if !set.Has(database) {
		return 0
	}
	return state.VersionIn(int(database), key) ^ splitVersionMask
}
