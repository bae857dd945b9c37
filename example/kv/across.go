package main

import (
	"errors"
	"math"

	"github.com/connectraft/connect/server"
)

var (
	errNoDatabase = errors.New("ERR DB index is out of range")
	errNotParted  = errors.New("there is only one database here: this is a group, or the cluster is an older one and needs PARTDB")
	errIsGroup    = errors.New("that number is a group or was one, and no command spans groups")
)

// acrossCommands have the commands that work on several databases. COPY is with the other commands for keys.
var acrossCommands = []command{
	write("move key db", moveKey),
	write("swapdb index1 index2", swapDatabases),
	write("flushall [ASYNC|SYNC]", func(r *request) (any, error) { return r.flush(0, r.highest) }),
}

var _ server.DatabaseMachine = (*store)(nil)

// Databases returns which numbers are databases, a bit for each. It is 0 until they are parted.
func (s *store) Databases() uint64 { return s.numbers }

// SetDatabases stores which numbers are databases.
func (s *store) SetDatabases(set uint64) {
	s.numbers = set
	s.tracking.ChangedAll() // a number may mean another database now
}

// IsEmpty reports whether a database has no keys.
func (s *store) IsEmpty(database int) bool { return s.databases[database].values.Len() == 0 }

// Swap exchanges two databases.
func (s *store) Swap(a, b int) {
	s.databases[a], s.databases[b] = s.databases[b], s.databases[a]
	s.highest = max(s.highest, a, b)
	s.tracking.ChangedAll()
}

// databaseOf returns the database that an argument names. notNumber is the error for an argument that is no number.
func (r *request) databaseOf(arg string, notNumber error) (int, error) {
	n, ok := parseInteger(arg)
	switch {
	case !ok, n != int64(int32(n)) && notNumber != errNotInteger:
		return 0, notNumber
	case n < math.MinInt32 || n > math.MaxInt32:
		return 0, errors.New("value is out of range, value must between -2147483648 and 2147483647")
	case n < 0 || n >= databaseCount:
		return 0, errNoDatabase
	case r.numbers == 0:
		return 0, errNotParted
	case r.numbers&(1<<n) == 0:
		return 0, errIsGroup
	}
	return int(n), nil
}

func moveKey(r *request) (any, error) {
	number, err := r.databaseOf(r.Arg(1), errNotInteger)
	if err != nil {
		return nil, err
	}
	if number == r.selected {
		return nil, errSameKey
	}
	key, target := r.Arg(0), r.in(number)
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
	a, errA := r.databaseOf(r.Arg(0), errors.New("invalid first DB index"))
	b, errB := r.databaseOf(r.Arg(1), errors.New("invalid second DB index"))
	if errA != nil && (errA != errNoDatabase || errB == nil) { // Redis reads both numbers before it checks their range
		return nil, errA
	}
	if errB != nil {
		return nil, errB
	}
	r.Swap(a, b)
	return done, nil
}
