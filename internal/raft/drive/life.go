package drive

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/lifeid"
	"github.com/connectraft/connect/wal"
)

// A replica keeps every promise, or it never speaks again.
//
// A life of a member is one log under one id (package lifeid). It is over when that log may lack something that it has
// acknowledged or voted. The next life has an id that was never used, so raft sees an ordinary new node, which comes in through
// the door (door.go). All groups share the log, so they share its end.

// life is the log of a node and what has become of it.
type life struct {
	id  uint64
	wal *wal.Log
	end atomic.Pointer[Ending] // nil until a group begins or the life is over, whichever is first
	// failing says that the life is over after a group has started, so the node is about to fail.
	failing atomic.Bool
}

// Ending describes a life that is over before any group has started in this process. The process can then go on with the next life.
type Ending struct {
	Cause error
	Next  uint64 // the id of the next life; 0 = the number of the member is too large to have one
}

// active is the value of life.end once a group has started.
var active = new(Ending)

// ID returns the id of the node's life.
func (n *Node) ID() uint64 { return n.life.Load().id }

// Wal returns the log of the node's life.
func (n *Node) Wal() *wal.Log { return n.life.Load().wal }

// BeginLife gives the node its log: when it opens, and after an Ending while no Start or Step of a group runs. The life is over at
// once if that log has lost its end.
func (n *Node) BeginLife(log *wal.Log) {
	n.life.Store(&life{id: log.Identity().NodeID, wal: log})
	for _, id := range log.Groups() {
		if damage := log.Group(id).Damage(); damage != nil && !damage.IsHole() {
			var cause error = damage
			if IsOwnFence(damage) {
				cause = errMarked
			}
			_ = n.EndLife(id, cause)
			return
		}
	}
}

var errMarked = errors.New("an earlier start has found that the log is damaged or out of date")

// Ending returns why the life of the node is over, nil when it is not. No group starts before the next life begins.
func (n *Node) Ending() *Ending {
	if e := n.life.Load().end.Load(); e != active {
		return e
	}
	return nil
}

// markActive records that a group starts in this life. It reports false if the life is over.
func (n *Node) markActive() bool {
	l := n.life.Load()
	l.end.CompareAndSwap(nil, active)
	return l.end.Load() == active && !l.failing.Load()
}

// EndLife ends the life of the node for a cause that a group has found, and returns the error to report. A state machine that has
// started cannot start again in the same process. So if any group has started, EndLife fences the log and fails the node, and the next
// start renews it.
func (n *Node) EndLife(group uint64, cause error) error {
	l, e := n.life.Load(), &Ending{Cause: cause}
	if member := lifeid.Member(l.id); member <= lifeid.RenewableMax {
		e.Next = lifeid.New(member, n.Process.Random())
	}
	if l.end.CompareAndSwap(nil, e) {
		n.Log.Warn("this node takes part in nothing until it has a new log", "cause", cause)
	}
	if n.Ending() != nil {
		return cause
	}
	cause = fmt.Errorf("%w: when this node is started again it begins a new log, and fetches the data from the other members", cause)
	l.failing.Store(true)
	n.Process.Upkeep(func() {
		// One fence would do, but an earlier release goes by that of each group.
		others := slices.DeleteFunc(l.wal.Groups(), func(id uint64) bool { return id == group })
		for _, id := range append(others, group) {
			if err := l.wal.Fence(id); errors.Is(err, wal.ErrDiskFull) {
				n.Log.Warn("log not marked", "err", err) // the next start finds out in the same way
				break
			} else if err != nil {
				n.Process.Fail(err)
				return
			}
		}
		n.Process.Fail(fmt.Errorf("node %d: %w", lifeid.Member(l.id), cause))
	})
	return cause
}

// PeerReport is what a peer tells of a group to a node whose life is over.
type PeerReport struct {
	Version, Leader uint64
	Members         *pb.ConfState
}

// GoesOnWithout reports whether a majority of the newest reported membership follows a leader other than this member. Only then may
// the node put its log aside; otherwise the log may be needed to recover the cluster. silent are the voters that have reported no such
// leader.
func (n *Node) GoesOnWithout(told map[uint64]PeerReport) (goesOn bool, silent []uint64) {
	var newest PeerReport
	for _, peer := range sortedKeys(told) {
		if r := told[peer]; r.Version > newest.Version {
			newest = r
		}
	}
	follows := func(id uint64) bool { return told[id].Leader != 0 && !lifeid.Same(told[id].Leader, n.ID()) }
	return IsMajority(newest.Members, follows), slices.DeleteFunc(OtherVoters(newest.Members, n.ID()), follows)
}
