package server

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/connectraft/connect/internal/typed"
	"github.com/connectraft/connect/server/internal/port/redis/databases"
	"github.com/connectraft/connect/statemachine"
)

// DatabaseMachine is a state machine with numbered databases, for [RESPDatabases]. Apply and Query operate on the database
// given by [Command.Database]. All methods must be deterministic.
type DatabaseMachine interface {
	statemachine.StateMachine[Command, any]
	statemachine.Querier[Command, any]

	// Databases returns the bit set last passed to SetDatabases, initially 0. Bit n is set if database n is enabled. A command
	// that takes a database number as an argument must check that database's bit.
	Databases() uint64
	// SetDatabases stores the bit set of enabled databases. The set is part of the state and must be included in snapshots.
	// Versions of the service without database support must reject a snapshot with a nonzero set.
	SetDatabases(set uint64)
	// IsEmpty reports whether a database has no data.
	IsEmpty(database int) bool
	// Swap exchanges the data of two databases.
	Swap(a, b int)
	// VersionIn returns the version of a key in a database; see [statemachine.Versioner].
	VersionIn(database int, key string) uint64
}

// RESPDatabases is like [RESPGroups], but group 1 has count databases (2 to 64). SELECT n selects Raft group n if n >= 2
// and that group exists. Otherwise it selects database n of group 1. The other groups have only database 0.
//
// In a new cluster, all databases are enabled. In a cluster upgraded from RESPGroups, SELECT 0 and SELECT 1 refer to the
// same database until an operator enables separate databases with the PARTDB command; see docs/kv.md.
//
// The admin API refuses to create group n while database n has data, because the data would become inaccessible. Calling
// CreateGroup on [Server.Node] bypasses this check.
func RESPDatabases(count int, newMachine func(group uint64) (DatabaseMachine, error), commands ...CommandSpec) Service {
	service := RESPGroups(func(group uint64) (statemachine.StateMachine[Command, any], error) {
		machine, err := newMachine(group)
		if err != nil || machine == nil {
			return nil, err
		}
		waker, _ := machine.(statemachine.Waker)
		return &numbered{machine: machine, waker: waker}, nil
	}, commands...)
	service.databaseCount = count
	if count < 2 || count > databases.CountMax {
		service.err = errors.Join(service.err, fmt.Errorf("server: %d databases: want 2 to %d", count, databases.CountMax))
	}
	for name := range service.commands {
		if databases.IsCommand(name) {
			service.err = errors.Join(service.err, fmt.Errorf("server: command %s: the name is reserved by the server", name))
		}
	}
	return service
}

// numbered runs the commands of package databases on a machine, and passes on the others with the database that their number means.
type numbered struct {
	machine DatabaseMachine
	waker   statemachine.Waker // nil = the machine is none
	isUsed  bool               // it has applied a write, or read a snapshot
}

func (n *numbered) Apply(meta statemachine.Meta, c Command) (any, error) {
	n.isUsed = true
	if databases.IsCommand(c.Name()) {
		return n.runOwn(c)
	}
	if err := n.resolve(&c); err != nil {
		return nil, err
	}
	return n.machine.Apply(meta, c)
}

func (n *numbered) Query(c Command) (any, error) {
	if databases.IsCommand(c.Name()) {
		return n.runOwn(c)
	}
	if err := n.resolve(&c); err != nil {
		return nil, err
	}
	return n.machine.Query(c)
}

func (n *numbered) runOwn(c Command) (any, error) {
	answer, err := databases.Run(n.machine, c.words, n.isUsed)
	return Simple(answer), err
}

func (n *numbered) resolve(c *Command) (err error) {
	if s := &c.words.Setting; s.Database != 0 {
		s.Database, err = databases.Resolve(n.machine, s.Database)
	}
	return err
}

func (n *numbered) Version(name string) uint64 { return databases.Version(n.machine, name) }

// nameOf returns the name that Version knows a key of a command by.
func (n *numbered) nameOf(c Command, key string) string {
	return databases.Set(n.machine.Databases()).Name(c.words.Setting.Database, key)
}

func (n *numbered) Snapshot(w io.Writer) error { return n.machine.Snapshot(w) }

func (n *numbered) Restore(r io.Reader) error {
	n.isUsed = true
	return n.machine.Restore(r)
}

func (n *numbered) Freeze() func(io.Writer) error { return typed.FreezeOf(n.machine) }

func (n *numbered) Hash() uint64 {
	if h, ok := n.machine.(statemachine.Hasher); ok {
		return h.Hash()
	}
	return 0
}

func (n *numbered) NextWake() time.Time {
	if n.waker == nil {
		return time.Time{}
	}
	return n.waker.NextWake()
}

func (n *numbered) Wake(meta statemachine.Meta) { n.waker.Wake(meta) }
