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
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/node"
)

// ErrHasKeys refuses a group whose number is that of a database with keys.
var ErrHasKeys = errors.New("this group ID is also the number of a Redis database that has keys, which would become inaccessible: move or flush them, " +
	"or choose another group ID")

// retryPeriod is the pause between two attempts to find out whether the cluster is new.
const retryPeriod = 20 * time.Millisecond

// Keeper reads and changes the Set of a cluster through one node.
type Keeper struct {
	node    *node.Node
	first   *node.Group
	count   int
	timeout time.Duration // of an election

	cancel    context.CancelFunc
	ended     chan struct{} // decide has returned
	isDecided atomic.Bool   // decide has succeeded
	isFull    atomic.Bool   // a full disk has failed the last attempt of decide
}

// StartKeeper starts the keeper of a node whose service has so many databases.
func StartKeeper(n *node.Node, first *node.Group, count int, electionTimeout time.Duration) *Keeper {
	ctx, cancel := context.WithCancel(context.Background())
	k := &Keeper{node: n, first: first, count: count, timeout: electionTimeout, cancel: cancel, ended: make(chan struct{})}
	go k.decide(ctx)
	return k
}

// Stop ends the goroutine of a keeper, which may be nil.
func (k *Keeper) Stop() {
	if k != nil {
		k.cancel()
		<-k.ended
	}
}

// Count returns how many databases the service has.
func (k *Keeper) Count() int { return k.count }

// decide parts the databases of a new cluster. A cluster is new if it has had no write, has no other group, and all members have said
// that they know databases. So no node may propose a write or create a group before it has decided: see Await.
func (k *Keeper) decide(ctx context.Context) {
	defer close(k.ended)
	for {
		attempt, cancel := context.WithTimeout(ctx, 5*k.timeout)
		err := k.partIfNew(attempt)
		cancel()
		if err == nil {
			k.isDecided.Store(true)
			return
		}
		k.isFull.Store(errors.Is(err, node.ErrDiskFull))
		select {
		case <-ctx.Done():
			return
		case <-time.After(retryPeriod):
		}
	}
}

func (k *Keeper) partIfNew(ctx context.Context) error {
	for _, level := range []node.ReadLevel{node.Stale(0), node.Linearizable} { // the first needs no leader
		if answer, err := k.get(ctx, level); err != nil || answer != isNew {
			return err
		}
	}
	if groups, err := k.node.Catalog(ctx); err != nil || len(groups) > 1 {
		return err
	}
	// A new cluster begins when all its members run, so their announcements are on their way. A silent member may run an older program.
	for begun := time.Now(); len(private.Of(k.node).PeersWithoutCommand(Feature)) > 0; time.Sleep(retryPeriod) {
		if ctx.Err() != nil || time.Since(begun) > 3*k.timeout {
			return ctx.Err()
		}
	}
	_, err := k.propose(ctx, partCommand, isNew, decimal(All(k.count)))
	return err
}

// IsDecided reports whether writes may be proposed. A nil keeper, that of a service without such databases, always is.
func (k *Keeper) IsDecided() bool { return k == nil || k.isDecided.Load() }

// Await waits until IsDecided is true. Its error is one of the node that means "not applied".
func (k *Keeper) Await(ctx context.Context) error {
	if k.IsDecided() {
		return nil
	}
	notReady := k.first.Ready()
	for _, lasting := range []error{node.ErrRefused, node.ErrNotAdded, node.ErrRemoved, node.ErrGroupFailed, node.ErrClosed} {
		if errors.Is(notReady, lasting) {
			return lasting
		}
	}
	select {
	case <-k.ended:
		if !k.IsDecided() {
			return node.ErrClosed
		}
		return nil
	case <-ctx.Done():
	}
	if k.isFull.Load() {
		return node.ErrDiskFull
	}
	return node.ErrNoLeader
}

// Current returns the set, with every change that was acknowledged before the call.
func (k *Keeper) Current(ctx context.Context) (Set, error) {
	if err := k.Await(ctx); err != nil {
		return 0, err
	}
	answer, err := k.get(ctx, node.Linearizable)
	return parseSet(answer), err
}

// Local returns the set as this node has it, or the empty one if the node cannot tell.
func (k *Keeper) Local(ctx context.Context) Set {
	answer, _ := k.get(ctx, node.Stale(0))
	return parseSet(answer)
}

// Part makes a database of every number that is no group. If the databases were not parted, the keys go to database keeper, which is 0 or
// 1. The caller has checked that all members know Feature.
func (k *Keeper) Part(ctx context.Context, keeper uint64) (before, after Set, err error) {
	groups, err := k.groups(ctx)
	if err != nil {
		return 0, 0, err
	}
	added := All(k.count) &^ groups
	answer, err := k.propose(ctx, partCommand, decimal(keeper), decimal(added))
	if err != nil {
		return 0, 0, err
	}
	before = parseSet(answer)
	if groups, err = k.groups(ctx); err == nil { // one may have been created meanwhile; CreateGroup looks twice as well
		for id := range uint64(k.count) {
			if (added & groups).Has(id) {
				_, failed := k.reserve(ctx, id)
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

// CreateGroup creates a group, which takes the number from an empty database.
func (k *Keeper) CreateGroup(ctx context.Context, id uint64) error {
	if err := k.Await(ctx); err != nil {
		return fmt.Errorf("create group %d: %w", id, err)
	}
	if id < 2 || id >= uint64(k.count) {
		return k.node.CreateGroup(ctx, id)
	}
	wasDatabase, err := k.reserve(ctx, id)
	if err != nil {
		return err
	}
	switch err = k.node.CreateGroup(ctx, id); {
	case err == nil:
		if _, err := k.reserve(ctx, id); err != nil { // Part may have run meanwhile
			return fmt.Errorf("%w: group %d was created, but may shadow the database with the same number: %v", node.ErrUnknown, id, err)
		}
	case wasDatabase && (errors.Is(err, node.ErrGroupRemoved) || errors.Is(err, node.ErrTooManyGroups)):
		_, failed := k.propose(ctx, partCommand, "0", decimal(Only(id)))
		err = errors.Join(err, failed)
	}
	return err
}

// reserve takes a number from its database. It writes nothing to the log of a cluster whose databases are not parted.
func (k *Keeper) reserve(ctx context.Context, id uint64) (wasDatabase bool, err error) {
	set, err := k.Current(ctx)
	if err == nil && set.Has(id) {
		var answer string
		if answer, err = k.propose(ctx, reserveCommand, decimal(id)); err == nil && answer == "" {
			err = ErrHasKeys
		}
	}
	if err != nil {
		return false, fmt.Errorf("group %d: %w", id, err)
	}
	return set.Has(id), nil
}

// groups returns the numbers of the groups after the first.
func (k *Keeper) groups(ctx context.Context) (set Set, err error) {
	ids, err := k.node.Catalog(ctx)
	for _, id := range ids {
		set |= Only(id)
	}
	return set &^ Only(k.first.ID()), err
}

func (k *Keeper) get(ctx context.Context, level node.ReadLevel) (answer string, err error) {
	result, err := k.first.Read(ctx, wire.AppendCommand(nil, getCommand, nil), level)
	return textOf(result), err
}

func (k *Keeper) propose(ctx context.Context, name string, args ...string) (answer string, err error) {
	words := make([][]byte, len(args))
	for i, arg := range args {
		words[i] = []byte(arg)
	}
	result, err := k.first.Propose(ctx, wire.AppendCommand(nil, name, words))
	return textOf(result), err
}

// textOf returns the simple string that Run has answered with, or "" for an error.
func textOf(r node.Result) string {
	if text, ok := strings.CutPrefix(string(r.Answer), "+"); ok {
		return strings.TrimSpace(text)
	}
	return ""
}

// parseSet returns the empty set for any answer but a number. An older leader that has answered a read for this node gives an error.
func parseSet(answer string) Set {
	set, _ := strconv.ParseUint(answer, 10, 64)
	return Set(set)
}

func decimal[N ~uint64](n N) string { return strconv.FormatUint(uint64(n), 10) }
