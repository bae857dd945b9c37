package databases

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/system/async"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/node"
)

// ErrHasKeys is returned when a new group's ID is the number of a non-empty database.
var ErrHasKeys = errors.New("this group ID is also the number of a Redis database that has keys, which would become inaccessible: move or flush them, " +
	"or choose another group ID")

const retryPeriod = 20 * time.Millisecond

// Manager reads and updates a cluster's database layout through the local node.
type Manager struct {
	node            *node.Node
	first           *node.Group
	count           int
	electionTimeout time.Duration

	done      chan struct{} // closed when InitLayout returns
	isDecided atomic.Bool   // InitLayout succeeded
	isFull    atomic.Bool   // the last attempt of InitLayout failed on a full disk
}

// NewManager returns the manager of a service with count databases. The caller must run InitLayout.
func NewManager(n *node.Node, first *node.Group, count int, electionTimeout time.Duration) *Manager {
	return &Manager{node: n, first: first, count: count, electionTimeout: electionTimeout, done: make(chan struct{})}
}

// Count returns the number of databases that the service declares.
func (m *Manager) Count() int { return m.count }

// InitLayout splits the keyspace if the cluster is new: it has no writes and no other groups, and all members support databases. A
// node must therefore not propose a write or create a group until InitLayout has succeeded; see Await.
func (m *Manager) InitLayout(ctx context.Context) {
	defer close(m.done)
	for {
		attempt, cancel := context.WithTimeout(ctx, 5*m.electionTimeout)
		err := m.splitIfNew(attempt)
		cancel()
		if err == nil {
			m.isDecided.Store(true)
			return
		}
		m.isFull.Store(errors.Is(err, node.ErrDiskFull))
		if !async.Sleep(ctx, retryPeriod) {
			return
		}
	}
}

func (m *Manager) splitIfNew(ctx context.Context) error {
	for _, level := range []node.ReadLevel{node.Stale(0), node.Linearizable} { // the stale read needs no leader
		if response, err := m.get(ctx, level); err != nil || response != isNew {
			return err
		}
	}
	if groups, err := m.node.Catalog(ctx); err != nil || len(groups) > 1 {
		return err
	}
	// Bootstrap requires all members, so their feature announcements should arrive soon. A member that sends none may run an older
	// binary.
	for start := time.Now(); len(private.Of(m.node).PeersWithoutCommand(Feature)) > 0; time.Sleep(retryPeriod) {
		if ctx.Err() != nil || time.Since(start) > 3*m.electionTimeout {
			return ctx.Err()
		}
	}
	_, err := m.propose(ctx, splitCommand, isNew, decimal(All(m.count)))
	return err
}

// IsDecided reports whether the initial layout is determined, so that writes may be proposed. It is true if k is nil.
func (m *Manager) IsDecided() bool { return m == nil || m.isDecided.Load() }

// Await blocks until IsDecided is true. Its errors are node errors with the outcome "not applied".
func (m *Manager) Await(ctx context.Context) error {
	if m.IsDecided() {
		return nil
	}
	notReady := m.first.Ready()
	for _, permanent := range []error{node.ErrRefused, node.ErrNotAdded, node.ErrRemoved, node.ErrGroupFailed, node.ErrClosed} {
		if errors.Is(notReady, permanent) {
			return permanent
		}
	}
	select {
	case <-m.done:
		if !m.IsDecided() {
			return node.ErrClosed
		}
		return nil
	case <-ctx.Done():
	}
	if m.isFull.Load() {
		return node.ErrDiskFull
	}
	return node.ErrNoLeader
}

// Current reads the set linearizably.
func (m *Manager) Current(ctx context.Context) (Set, error) {
	if err := m.Await(ctx); err != nil {
		return 0, err
	}
	response, err := m.get(ctx, node.Linearizable)
	return parseSet(response), err
}

// Local returns the set from the local replica, or the empty set if the read fails.
func (m *Manager) Local(ctx context.Context) Set {
	response, _ := m.get(ctx, node.Stale(0))
	return parseSet(response)
}

// Split turns every number that is not a group ID into a database. The first split moves the existing keys to database target, which
// is 0 or 1. The caller must check that all members support Feature.
func (m *Manager) Split(ctx context.Context, target uint64) (before, after Set, err error) {
	groups, err := m.groups(ctx)
	if err != nil {
		return 0, 0, err
	}
	added := All(m.count) &^ groups
	response, err := m.propose(ctx, splitCommand, decimal(target), decimal(added))
	if err != nil {
		return 0, 0, err
	}
	before = parseSet(response)
	if groups, err = m.groups(ctx); err == nil { // a group may have been created concurrently; CreateGroup also rechecks
		for id := range uint64(m.count) {
			if (added & groups).Has(id) {
				_, failed := m.reserve(ctx, id)
				err = errors.Join(err, failed)
			}
		}
	}
	if err != nil {
		return 0, 0, fmt.Errorf("%w: the databases were separated, "+
			"but a concurrently created group may shadow the database with the same number: %v", node.ErrUnknown, err)
	}
	return before, (before | added) &^ groups, nil
}

// CreateGroup creates a group, replacing the database with the same number, which must be empty.
func (m *Manager) CreateGroup(ctx context.Context, id uint64) error {
	if err := m.Await(ctx); err != nil {
		return fmt.Errorf("create group %d: %w", id, err)
	}
	if id < 2 || id >= uint64(m.count) {
		return m.node.CreateGroup(ctx, id)
	}
	wasDatabase, err := m.reserve(ctx, id)
	if err != nil {
		return err
	}
	switch err = m.node.CreateGroup(ctx, id); {
	case err == nil:
		if _, err := m.reserve(ctx, id); err != nil { // Split may have run concurrently
			return fmt.Errorf("%w: group %d was created, but may shadow the database with the same number: %v", node.ErrUnknown, id, err)
		}
	case wasDatabase && (errors.Is(err, node.ErrGroupRemoved) || errors.Is(err, node.ErrTooManyGroups) ||
		errors.Is(err, node.ErrInvalidChange)):
		_, failed := m.propose(ctx, splitCommand, "0", decimal(Only(id)))
		err = errors.Join(err, failed)
	}
	return err
}

// reserve removes a number from the set. It proposes nothing if the keyspace is not split.
func (m *Manager) reserve(ctx context.Context, id uint64) (wasDatabase bool, err error) {
	set, err := m.Current(ctx)
	if err == nil && set.Has(id) {
		var response string
		if response, err = m.propose(ctx, reserveCommand, decimal(id)); err == nil && response == "" {
			err = ErrHasKeys
		}
	}
	if err != nil {
		return false, fmt.Errorf("group %d: %w", id, err)
	}
	return set.Has(id), nil
}

// groups returns the IDs of all groups except group 1.
func (m *Manager) groups(ctx context.Context) (set Set, err error) {
	ids, err := m.node.Catalog(ctx)
	for _, id := range ids {
		set |= Only(id)
	}
	return set &^ Only(m.first.ID()), err
}

func (m *Manager) get(ctx context.Context, level node.ReadLevel) (response string, err error) {
	result, err := m.first.Read(ctx, wire.AppendCommand(nil, getCommand, nil), level)
	return textOf(result), err
}

func (m *Manager) propose(ctx context.Context, name string, args ...string) (response string, err error) {
	rawArgs := make([][]byte, len(args))
	for i, arg := range args {
		rawArgs[i] = []byte(arg)
	}
	result, err := m.first.Propose(private.Of(m.first).WithoutInflightWait(ctx), wire.AppendCommand(nil, name, rawArgs))
	return textOf(result), err
}

// textOf decodes the simple string returned by Run, or returns "" for an error.
func textOf(r node.Result) string {
	if text, ok := strings.CutPrefix(string(r.Answer), "+"); ok {
		return strings.TrimSpace(text)
	}
	return ""
}

// parseSet returns the empty set for a non-numeric response, such as the error from a leader that runs an older binary.
func parseSet(response string) Set {
	set, _ := strconv.ParseUint(response, 10, 64)
	return Set(set)
}

func decimal[N ~uint64](n N) string { return strconv.FormatUint(uint64(n), 10) }
