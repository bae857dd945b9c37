package shards

import (
	"slices"
	"sync/atomic"

	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/drive"
	"github.com/connectraft/connect/internal/engine/shard"
)

// Host runs the shard replicas of a node. Package node and the simulation implement it.
//
// Only Contents blocks. The host calls done exactly once, from any goroutine. A shard has at most one operation in progress.
type Host interface {
	// Group returns the group with this ID, or nil if it is not running.
	Group(id uint64) *drive.Group
	// Contents lists the data directory.
	Contents() drive.Contents
	// StartShard creates a new Group and state machine, and calls Driver.Start. It does not wait for a DeferredStart.
	StartShard(created apply.CreatedGroup, done func(error))
	// StopShard calls Group.HaltForEviction, and calls done when the group can no longer send a Raft message or write to disk.
	// The group has stopped even if there is an error.
	StopShard(id uint64, done func(error))
	// DeleteShard deletes the snapshots and the on-disk state of a shard that is not running. It does not modify the WAL.
	DeleteShard(id uint64, done func(error))
}

// shardState is the state of this node's replica of a shard. eviction.go explains the states from shardConfirming on.
type shardState int

const (
	shardAbsent       shardState = iota // the node has no data of the shard, or has evicted it
	shardStored                         // the replica must be started
	shardStarting                       // StartShard is in progress
	shardRunning                        // the replica runs, or waits in a DeferredStart
	shardStartFailed                    // the DeferredStart has failed, and the replica must be stopped
	shardRestarting                     // StopShard is in progress, and the replica will be started again
	shardConfirming                     // the replica runs, and the voters are asked to confirm its removal
	shardStopping                       // StopShard is in progress
	shardReconfirming                   // the replica has stopped, and the voters are asked again
	shardTombstoned                     // the tombstone is durable, and the data must be deleted
	shardDeleting                       // DeleteShard is in progress
	shardCompacting                     // the files are deleted, and the log must be compacted
)

// Replicas starts and evicts the shard replicas of a node. A node runs a shard if it stores the shard, if it is an initial
// voter that has never started the shard, or if the shard map lists it.
//
// Invariant: a replica ID bootstraps a shard at most once. Only an initial voter bootstraps, and only if its WAL has neither a
// hard state nor a tombstone for the shard. Eviction keeps the hard state, and a new WAL has a new replica ID. An initial voter
// that was replaced before its first start is equivalent to a slow one: it bootstraps, and is then evicted.
type Replicas struct {
	node *drive.Node
	host Host
	// replicas has one element for each shard, in order.
	replicas []shardReplica
	// isLoaded is true once the initial states have been derived from the data directory.
	isLoaded bool
}

// shardReplica is the life cycle of one local replica. Its non-atomic fields belong to the caller of Step.
type shardReplica struct {
	id    uint64
	state shardState
	// retryAt is the tick before which no transition runs, after a failure.
	retryAt int64
	// result holds the result of the host's operation, from its completion until the next Step.
	result atomic.Pointer[error]
	// check is the latest removalCheck, or nil.
	check atomic.Pointer[removalCheck]
	// stopping is the group in state shardStopping, and applied is its applied index after it has stopped.
	stopping *drive.Group
	applied  uint64
}

func (r *shardReplica) done(err error) { r.result.Store(&err) }

// newReplicas returns the Replicas of a node.
func newReplicas(n *drive.Node, host Host) *Replicas {
	s := &Replicas{node: n, host: host, replicas: make([]shardReplica, n.Shards.Count)}
	for i, id := range shard.Groups(n.Shards.Count) {
		s.replicas[i].id = id
	}
	return s
}

// Step makes at most one transition for each shard, and reports whether it made any. One goroutine must call it at least once
// per tick. Step may wait for the log writer.
func (s *Replicas) Step() (progressed bool) {
	// Group 1 publishes the catalog only after it has started. From then on, this process does not replace the WAL.
	catalog := s.node.Catalog()
	if count, _ := catalog.Sharding(); count == 0 || s.node.Failed.Load() {
		return false
	}
	if !s.isLoaded {
		s.load()
	}
	for i := range s.replicas {
		r := &s.replicas[i]
		if s.node.Peers.Ticks() < r.retryAt {
			continue
		}
		created, _ := catalog.Group(r.id)
		if next := s.transition(r, created); next != r.state {
			r.state, progressed = next, true
		}
	}
	return progressed
}

// load sets the initial states. Deletion is idempotent, so it is repeated for every tombstone in case a crash interrupted it.
// Files without a log remain from before a WAL reset; they are started and evicted like any other replica.
func (s *Replicas) load() {
	contents := s.host.Contents()
	stored := slices.Concat(s.node.WAL().Groups(), contents.Snapshots, contents.States)
	for i := range s.replicas {
		switch r := &s.replicas[i]; {
		case s.node.HasTombstone(r.id):
			r.state = shardTombstoned
		case slices.Contains(stored, r.id):
			r.state = shardStored
		}
	}
	s.isLoaded = true
}

// transition acts in the current state of a replica, and returns the next state.
func (s *Replicas) transition(r *shardReplica, created apply.CreatedGroup) shardState {
	n := s.node
	mapped, isMapped := n.ShardMap().Shard(r.id)
	isListed := mapped.Lists(n.ID())
	isExcluded := isMapped && !isListed
	result := r.result.Swap(nil)

	switch r.state {
	case shardAbsent:
		if s.shouldCreate(created, isListed) {
			return shardStored
		}
	case shardStored:
		s.host.StartShard(created, r.done)
		return shardStarting
	case shardStarting:
		switch {
		case result == nil:
		case *result == nil:
			return shardRunning
		case isExcluded: // a replica that cannot start must not keep its data forever
			r.check.Store(newRemovalCheck(n))
			return shardReconfirming
		default:
			return s.retryLater(r, shardStored)
		}
	case shardRunning:
		if isExcluded {
			r.check.Store(newRemovalCheck(n))
			return shardConfirming
		}
		// A replica that fails after its start is not retried, because it would apply the same command again.
		if g := s.host.Group(r.id); g.Failure() != nil && !g.Started.Load() {
			return s.retryLater(r, shardStartFailed) // the status reports the failure until then
		}
	case shardStartFailed:
		s.host.StopShard(r.id, r.done)
		return shardRestarting
	case shardRestarting:
		if result != nil {
			return shardStored
		}
	case shardConfirming:
		switch r.check.Load().poll(n, mapped) {
		case removalConfirmed:
			r.stopping = s.host.Group(r.id)
			s.host.StopShard(r.id, r.done)
			return shardStopping
		case removalFailed:
			return s.retryLater(r, shardRunning)
		}
	case shardStopping:
		if result != nil {
			if r.stopping.Started.Load() { // otherwise it may have loaded a snapshot that the log does not match yet
				r.applied = r.stopping.Applier.Applied()
			}
			r.stopping = nil
			r.check.Store(newRemovalCheck(n)) // responses from before the stop must not count
			return shardReconfirming
		}
	case shardReconfirming:
		switch r.check.Load().poll(n, mapped) {
		case removalConfirmed:
			if err := n.WriteTombstone(r.id, r.applied); err != nil {
				n.Logger.Warn("failed to write tombstone", "group", r.id, "error", err)
				return s.retryLater(r, shardReconfirming)
			}
			n.Logger.Info("replica evicted", "group", r.id)
			return shardTombstoned
		case removalFailed:
			n.Logger.Info("removal not confirmed, restarting the replica", "group", r.id)
			return shardStored
		}
	case shardTombstoned:
		s.host.DeleteShard(r.id, r.done)
		return shardDeleting
	case shardDeleting:
		switch {
		case result == nil:
		case *result == nil:
			return shardCompacting
		default:
			return s.retryLater(r, shardTombstoned)
		}
	case shardCompacting: // last, because compaction writes to the WAL and may need the space of the files
		if err := n.CompactEvictedLog(r.id); err != nil {
			n.Logger.Warn("failed to compact the log of an evicted replica", "group", r.id, "error", err)
			return s.retryLater(r, shardCompacting)
		}
		return shardAbsent
	}
	return r.state
}

// shouldCreate reports whether to start a shard of which the node has no data. It waits until group 1 has caught up, which
// gives group 1 the chance to detect that the WAL is an outdated copy. That works only if the copy lacks entries of group 1.
// Writes to shards append nothing to group 1, so an outdated copy often passes this check.
func (s *Replicas) shouldCreate(created apply.CreatedGroup, isListed bool) bool {
	if first := s.host.Group(apply.FirstGroup); first == nil || !first.CaughtUp.Load() {
		return false
	}
	isInitialVoter := slices.ContainsFunc(created.InitialMembers, func(m apply.InitialMember) bool { return m.ID == s.node.ID() })
	mustBootstrap := isInitialVoter && !s.node.HasTombstone(created.ID)
	return isListed || mustBootstrap
}

// retryTicks is the retry interval of failed transitions, and of the requests of a removalCheck.
const retryTicks = 10

// retryLater delays the next transition of a replica, and returns next.
func (s *Replicas) retryLater(r *shardReplica, next shardState) shardState {
	r.retryAt = s.node.Peers.Ticks() + retryTicks
	return next
}
