package node

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/connectraft/connect/internal/raft/drive"
	"github.com/connectraft/connect/internal/raft/lifeid"
	"github.com/connectraft/connect/wal"
)

// renewal moves a node from a life that is over to the next one, within the process (package drive, life.go). No group has started, so
// programs keep their Node and their Groups.
type renewal struct {
	// swap is held for writing while the log is replaced, and for reading while a group starts or reads the log.
	swap  sync.RWMutex
	waits atomic.Pointer[string] // what the renewal waits for
	// lostLog is why a log in memory stands in for that of the data directory; nil = none does.
	lostLog error
	lock    io.Closer // of the directory of that log; nil = none is held
}

// unlock lets go of the directory of a lost log.
func (r *renewal) unlock() (err error) {
	if r.lock != nil {
		err, r.lock = r.lock.Close(), nil
	}
	return err
}

// renew returns when the next life has its log, or the node closes or has failed.
func (n *Node) renew(e *drive.Ending) {
	// Peers may refuse the old life, so the node asks under its next id. It stores nothing until they have answered.
	incarnation := rand.Uint64() | 1
	n.transport.BeginLife(e.Next, incarnation)
	n.refusals.clear()
	groups, ok := n.groupsWithData()
	known := false
	for i := 0; ok && i < len(groups); {
		if now, goesOn := n.askWhetherGoesOn(groups[i]); !goesOn {
			ok = n.rest()
		} else if i++; i == 1 && now != nil {
			self, _ := now.Member(n.id())
			known = self.Incarnation == n.Incarnation()
		}
	}
	if !ok {
		return
	}
	n.renewal.swap.Lock()
	defer n.renewal.swap.Unlock()
	err := n.onLog(func() error { return n.endLog(len(groups) > 0, known) })
	var log *wal.Log
	for err == nil {
		if log, err = wal.Open(n.logOptions(e.Next, incarnation)); !errors.Is(err, wal.ErrDiskFull) {
			break
		}
		n.setRenewalWait(fmt.Sprintf("the new log waits for room on the disk: %s.%s can be moved away", n.path(walDir), ended))
		if err = nil; !n.rest() {
			return
		}
	}
	if err != nil {
		n.fail(fmt.Errorf("node %d: begin a new log: %w", n.options.ID, err))
		return
	}
	n.drive.BeginLife(log)
	n.log.Info("new log begun", "old_one_kept", len(groups) > 0, "snapshots_used", known)
	n.emit(Event{Kind: LogRenewed, Detail: e.Cause.Error()})
	n.groups.each(func(g *Group) { signal(g.startupWake) })
}

// groupsWithData returns the groups of which the disk may have something, in order. It waits until the program has started one.
func (n *Node) groupsWithData() (ids []uint64, ok bool) {
	for len(n.Groups()) == 0 {
		if !n.rest() {
			return nil, false
		}
	}
	n.renewal.swap.Lock() // a group that is starting has opened its state then
	defer n.renewal.swap.Unlock()
	ids = slices.Concat(n.wal().Groups(), n.snaps.Groups())
	if n.renewal.lostLog != nil {
		ids = append(ids, n.statesOnDisk()...)
	}
	for _, g := range n.Groups() {
		if n.renewal.lostLog != nil || g.drive.HasState() {
			ids = append(ids, g.id)
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids), true
}

// askWhetherGoesOn asks the peers whether a group runs without this node, or was removed. now is the newest reported membership.
//
// A group that no peer runs holds the renewal up too. This node may be its only voter, and a log that has lost its end cannot tell.
func (n *Node) askWhetherGoesOn(group uint64) (now *Membership, goesOn bool) {
	told, isUnused := map[uint64]drive.PeerReport{}, false
	for _, peer := range n.transport.Peers() {
		a, err := n.control.askSoon(group, peer, controlRequest{Ask: askLook})
		if a.GroupRemoved {
			return nil, true
		}
		isUnused = isUnused || errors.Is(err, drive.ErrNotHere)
		if err != nil || a.Now == nil {
			continue
		}
		told[peer] = drive.PeerReport{Version: a.Now.Version, Leader: a.Leader, Members: a.Now.state()}
		if now == nil || a.Now.Version > now.Version {
			now = a.Now
		}
	}
	goesOn, silent := n.drive.GoesOnWithout(told)
	if goesOn {
		return now, true
	}
	who := "no member answers"
	if now != nil {
		n.dialMembers(now)
		who = "no answer, or no other leader than this member, at " + listed(silent)
	} else if isUnused {
		who = "no member that answers runs it: to give up this node's copy of it, start the node with an empty data directory"
	}
	waits := fmt.Errorf("nothing is changed until a majority of group %d goes on without this node (%s)", group, who)
	n.setRenewalWait(n.withLookalikes(waits).Error())
	return now, false
}

func (n *Node) setRenewalWait(what string) {
	if before := n.renewal.waits.Swap(&what); before == nil || *before != what {
		n.log.Warn("the node waits to begin a new log", "reason", what)
	}
}

// endLog closes the log and puts it aside. If the cluster knew this very log, the snapshots and states stay and the next life starts
// from them. Otherwise they may belong to another cluster with the same name, and are put aside too. A crash in between leaves a
// missing log, which leads here again.
func (n *Node) endLog(hasData, known bool) error {
	if err := errors.Join(n.wal().Close(), n.renewal.unlock()); err != nil {
		return err
	}
	if !hasData {
		return n.discardLog()
	}
	err := n.putAside(walDir)
	if err != nil || known {
		return errors.Join(err, n.removeEnded(snapDir), n.removeEnded(stateDir))
	}
	for _, g := range n.Groups() {
		isEmpty := g.state != nil && g.state.opened && !g.drive.HasState()
		if err = errors.Join(err, g.closeState()); isEmpty { // this start may have made it: it must not take the place of one that was put aside
			err = errors.Join(err, os.RemoveAll(n.statePath(g.id)))
		}
	}
	if err = errors.Join(err, n.putAside(snapDir), n.putAside(stateDir)); err != nil {
		return err
	}
	for _, id := range slices.Concat(n.snaps.Groups(), n.snaps.PartialGroups()) {
		err = errors.Join(err, n.snaps.RemoveGroup(id)) // the store forgets the files that have gone
	}
	return err
}

// renewalError says what a node waits for whose life is over; nil when it is not.
func (n *Node) renewalError() error {
	e, waits := n.drive.Ending(), "beginning a new log"
	if e == nil {
		return nil
	}
	if e.Next == 0 {
		waits = fmt.Sprintf("only members up to %d come back by themselves", lifeid.RenewableMax)
	} else if w := n.renewal.waits.Load(); w != nil {
		waits = *w
	}
	return fmt.Errorf("%w: %w: %s", ErrNewDisk, e.Cause, waits)
}
