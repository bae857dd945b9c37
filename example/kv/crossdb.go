package main

import (
	"errors"
	"math"

	"github.com/connectraft/connect/server"
)

var (
	errNoDatabase     = errors.New("ERR DB index is out of range")
	errSingleDatabase = errors.New("there is only one database here: this is a group, or the cluster is an older one and needs PARTDB")
	errIsGroup        = errors.New("that number is a group or was one, and no command spans groups")
)

// crossDatabaseCommands lists the commands that span databases, except COPY, which is in keyCommands.
var crossDatabaseCommands = []command{
	write("move key db", moveKey),
	write("swapdb index1 index2", swapDatabases),
	write("flushall [ASYNC|SYNC]", func(r *request) (any, error) { return r.flush(0, r.highest) }),
}

var _ server.DatabaseMachine = (*store)(nil)

// Databases returns a bitmask of the SELECT indexes that refer to databases rather than Raft groups. It is 0 until multiple
// databases are enabled, which in an upgraded cluster requires the PARTDB command.
func (s *store) Databases() uint64 { return s.numbers }

// SetDatabases sets the bitmask that Databases returns.
func (s *store) SetDatabases(set uint64) {
	s.numbers = set
	s.tracking.ChangedAll() // an index may now refer to a different database
}

// IsEmpty reports whether a database has no keys.
func (s *store) IsEmpty(database int) bool { return s.databases[database].values.Len() == 0 }

// Swap exchanges two databases.
func (s *store) Swap(a, b int) {
	s.databases[a], s.databases[b] = s.databases[b], s.databases[a]
	s.highest = max(s.highest, a, b)
	s.tracking.ChangedAll()
}

// parseDatabase parses and validates a database index. It returns errInvalid if arg is not an integer.
func (r *request) parseDatabase(arg string, errInvalid error) (int, error) {
	n, ok := parseInteger(arg)
	switch {
	case !ok, n != int64(int32(n)) && errInvalid != errNotInteger:
		return 0, errInvalid
	case n < math.MinInt32 || n > math.MaxInt32:
		return 0, errors.New("value is out of range, value must between -2147483648 and 2147483647")
	case n < 0 || n >= databaseCount:
		return 0, errNoDatabase
	case r.numbers == 0:
		return 0, errSingleDatabase
	case r.numbers&(1<<n) == 0:
		return 0, errIsGroup
	}
	return int(n), nil
}

func moveKey(r *request) (any, error) {
	number, err := r.parseDatabase(r.Arg(1), errNotInteger)
	if err != nil {
		return nil, err
	}
	if number == r.selected {
		return nil, errSameKey
	}
	key, target := r.Arg(0), r.withDatabase(number)
	if _, exists := r.lookup(key); !exists {
		return 0, nil
	}
	if _, exists := target.lookup(key); exists {
		return 0, nil
	}
	r.duplicate(key, target, key)
	r.remove(key)
	return 1, nil
}

func swapDatabases(r *request) (any, error) {
	a, errA := r.parseDatabase(r.Arg(0), errors.New("invalid first DB index"))
	b, errB := r.parseDatabase(r.Arg(1), errors.New("invalid second DB index"))
	if errA != nil && (errA != errNoDatabase || errB == nil) { // Redis parses both indexes before it checks their range
		return nil, errA
	}
	if errB != nil {
		return nil, errB
	}
	r.Swap(a, b)
	return okResponse, nil
}
