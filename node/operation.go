package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/connectraft/connect/internal/raft/drive"
	"github.com/connectraft/connect/internal/raft/replicaid"
)

const (
	// promotionLagEntriesMax and promotionLagBytesMax are how far behind the leader a learner may be to become a voter.
	promotionLagEntriesMax = 1000
	promotionLagBytesMax   = 4 << 20
	// transfersMax is how often a leader that is to be removed is asked to transfer the leadership.
	transfersMax = 8
)

// ChangeMembership performs a membership change, waits for it to complete and returns the new membership. On
// failure it returns a [ChangeError]. It may be called on any node and continues across leader changes. Steps that
// are already in effect are skipped, so a failed change can be retried.
//
// New members are added as learners. Once they have caught up, all promotions and removals are applied atomically.
// If the change removes the leader, leadership is transferred first. If progress is not nil, it is called on the
// caller's goroutine after each status report from the leader.
//
// In a sharded cluster, a member is removed only after its shard replicas have moved to other nodes. These moves
// continue if ctx ends.
//
// The change fails with [ErrConflict] if c.Version is set and does not match the current version, or if a
// concurrent change contradicts c. Other concurrent changes are allowed.
func (g *Group) ChangeMembership(ctx context.Context, c Change, progress func(ChangeProgress)) (Membership,
	error) {
	o := &operation{group: g, asked: c, report: progress, seen: map[uint64]bool{}, runs: map[uint64]uint64{},
		close: map[uint64]time.Time{}}
	err := cmp.Or(c.check(), g.checkShardedChange(idsOf(c.Add)))
	if err == nil {
		err = o.invite(ctx)
	}
	if err == nil {
		_ = o.resolve() // for removedSelf if no leader answers; look resolves again and keeps the error
		err = o.run(ctx)
	}
	if err == nil {
		return o.now.public(), nil
	}
	if ctx.Err() != nil && !errors.Is(err, ctx.Err()) {
		err = fmt.Errorf("%w, last: %w", context.Cause(ctx), err)
	}
	return o.now.public(), &ChangeError{Phase: o.phase, Now: o.now.public(), Members: o.behind, Done: o.standing(),
		Begun: o.started, Err: err}
}

// operation is a Change under way, run by the caller's goroutine. It asks the leader for the membership, plans one
// step, has the leader make that step, and asks again. So after a change of the leader it either finds a step done, or
// repeats it.
type operation struct {
	group   *Group
	asked   Change            // as the caller gave it, with ids of members
	change  Change            // the same with replica IDs: see resolve
	runs    map[uint64]uint64 // for each member to add, the replica that was connected last
	invalid error             // of the last resolve
	report  func(ChangeProgress)

	phase     Phase
	now       Membership       // as the leader reported it last
	since     uint64           // the oldest version with the same members
	leader    uint64           // the node that reported now
	positions []memberProgress // reported with now
	behind    []MemberProgress // the members that the phase waits for
	// confirm makes the leader verify its leadership before it reports the membership. A deposed leader may know neither
	// that it was deposed nor what has changed since. Only the end of a change needs this: a deposed leader cannot commit
	// a step.
	confirm       bool
	started       bool                 // a step may have been made, so the version may differ from the caller's
	seen          map[uint64]bool      // ids that were members since the change began
	removedBefore map[uint64]bool      // ids removed before the change began; nil = no leader has answered yet
	close         map[uint64]time.Time // since when each member is close behind the leader
	transfers     int
	silent        time.Time // since when no remaining voter is connected to the leader

	decommissioning
}

func (o *operation) run(ctx context.Context) error {
	for {
		if err := o.look(ctx); err != nil {
			if errors.Is(err, ErrRemoved) && o.removedSelf() {
				return o.awaitKnown(ctx)
			}
			return err
		}
		if o.lags() {
			if err := o.group.pause(ctx); err != nil {
				return err
			}
			continue
		}
		s, err := o.decide()
		if err == nil {
			s, err = o.deferRemoval(ctx, s)
		}
		ends := err != nil || s.complete
		if ends && !o.confirm {
			o.confirm = true
			continue
		}
		o.confirm = ends
		if err != nil || s.complete && o.majorityHasApplied(ctx) {
			return err
		}
		o.tell(s)
		if s.request != nil {
			if err = o.step(ctx, s); err == nil {
				continue
			}
		}
		if err != nil && !o.goesOn(err) {
			return err
		}
		waitErr := o.group.pause(ctx)
		if errors.Is(waitErr, ErrRemoved) && o.removedSelf() {
			return o.awaitKnown(ctx)
		}
		if waitErr != nil {
			return errors.Join(waitErr, err)
		}
	}
}

// lags reports whether this node has applied the version that the change was decided on, and the leader has not. The
// members that the leader has listed may then have been removed before the change was asked for, so lags forgets them.
func (o *operation) lags() bool {
	v := o.change.Version
	if v <= o.now.Version || v > o.group.membership().Version {
		return false
	}
	if !o.started {
		clear(o.seen)
		o.removedBefore = nil
	}
	return true
}

// decide returns the next step, or why the change cannot be made.
func (o *operation) decide() (step, error) {
	if o.invalid != nil {
		return step{}, o.invalid
	}
	if v := o.change.Version; v != 0 && !o.started && (v < o.since || v > o.now.Version) {
		return step{}, fmt.Errorf("%w: the current version is %d (%s); review the membership before retrying",
			ErrConflict, o.now.Version, o.now.String())
	}
	return o.change.plan(&o.now, o.leader, o.seen, o.closeBehind)
}

// majorityHasApplied reports whether a majority of the voters has applied the new membership, which means that their disks record
// it as committed. A change that removes members must wait for this, because the caller may then switch the removed
// nodes off for good. The remaining voters can elect a leader without those nodes only if one of them knows of the
// removal, and the present leader may be the next node to fail.
func (o *operation) majorityHasApplied(ctx context.Context) bool {
	if len(o.change.Remove) == 0 {
		return true
	}
	var asking sync.WaitGroup
	defer asking.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	n, version, voters := o.group.node, o.now.Version, idsOf(o.now.Voters)
	removesSelf := slices.Contains(o.change.Remove, n.id())
	answers := make(chan bool, len(voters))
	for _, id := range voters {
		asking.Go(func() {
			a, err := n.control.call(ctx, o.group, id, controlRequest{Op: opMembers})
			knows := err == nil && a.Membership != nil && a.Membership.Version >= version
			answers <- knows || removesSelf && n.rejections.saysRemoved(id) // a member that has applied the removal refuses this node
		})
	}
	known := 0
	for range voters {
		if <-answers {
			known++
		}
		if known > len(voters)/2 {
			return true
		}
	}
	return false
}

// awaitKnown waits for majorityHasApplied after a change that has removed this node. So far only one remaining member has
// confirmed the removal, and that member may fail next. If no leader has ever answered, the node was removed before the
// change began, and there is nothing more to learn.
func (o *operation) awaitKnown(ctx context.Context) error {
	for o.leader != 0 && !o.majorityHasApplied(ctx) {
		if err := o.group.node.sleep(ctx, o.group.node.options.Tick); err != nil {
			return fmt.Errorf("%w: a quorum of the remaining voters has not yet confirmed the removal of this node: keep it "+
				"running", err)
		}
	}
	return nil
}

// removedSelf reports whether the change has removed this node and is complete. The leader no longer answers a removed
// node, so this goes by the newest membership that the node has applied or was told. If the node was removed before the
// change began, it cannot know what became of other members, so only a change that names no other node counts as
// complete.
func (o *operation) removedSelf() bool {
	if !slices.Contains(o.change.Remove, o.group.node.id()) {
		return false
	}
	if o.now.Version == 0 && o.asked.size() > 1 {
		return false
	}
	now := o.group.membership()
	if removal := o.group.drive.Removal(); removal != nil && removal.Told {
		now = *o.group.reportedMembers.Load()
	}
	if now.Version > o.now.Version { // else the leader's report is newer
		o.now = now
	}
	s, err := o.change.plan(&o.now, 0, o.seen, func(uint64) bool { return true })
	return err == nil && s.complete
}

// look asks the leader for the membership and the members' progress, and waits for a leader if there is none.
func (o *operation) look(ctx context.Context) error {
	for {
		a, leader, err := o.group.askLeader(ctx, controlRequest{Op: opInspect, Joining: o.change.joining(),
			Confirm: o.confirm})
		if err == nil && a.IsLeader {
			o.now, o.since, o.leader, o.positions = *a.Membership, a.EquivalentVersion, leader, a.Progress
			o.now.unplaced = a.WithoutAddress
			o.notice()
			o.invalid = o.resolve()
			return nil
		}
		if err != nil && !o.goesOn(err) {
			return err
		}
		if waitErr := o.group.pause(ctx); waitErr != nil {
			return errors.Join(waitErr, err)
		}
	}
}

// resolve translates the members that the caller has named into replicas (see replicas.go). A member that is added, or that
// replaces itself, is the replica that is connected, and its other replicas are removed.
func (o *operation) resolve() error {
	now, asked, connected := &o.now, o.asked, o.group.node.connected()
	c := Change{Version: asked.Version}
	for _, member := range asked.Remove {
		c.Remove = append(c.Remove, now.replicasOf(member)...)
		if self := o.group.node.id(); replicaid.Same(member, self) {
			c.Remove = append(c.Remove, self) // even if it was removed already
		}
		c.Remove = append(c.Remove, member)
	}
	coming := func(members []Member) (replicas []Member) {
		for _, m := range members {
			member := m.ID
			m.ID = now.replicaOf(member)
			if connected[m.ID] == 0 && (slices.Contains(asked.Remove, member) || !now.votes(m.ID)) {
				for id := range connected {
					if replicaid.Same(id, member) {
						o.runs[member] = id
					}
				}
				if id, ok := o.runs[member]; ok {
					m.ID = id
				}
			}
			if !now.votes(m.ID) { // beside a voter, a new replica that is catching up stays
				c.Remove = append(c.Remove, now.replicasOf(member)...)
			}
			c.Remove = slices.DeleteFunc(c.Remove, func(id uint64) bool { return id == m.ID })
			replicas = append(replicas, m)
		}
		return replicas
	}
	c.Add, c.Learn = coming(asked.Add), coming(asked.Learn)
	for _, member := range asked.Promote {
		c.Promote = append(c.Promote, now.replicaOf(member))
	}
	for _, m := range asked.Readdress {
		m.ID = now.replicaOf(m.ID)
		c.Readdress = append(c.Readdress, m)
	}
	slices.Sort(c.Remove)
	c.Remove = slices.Compact(c.Remove)
	o.change = c
	for _, m := range c.Add {
		if member := replicaid.Member(m.ID); slices.Contains(asked.Remove, member) && (m.ID == member || connected[m.ID] == 0 && o.runs[member] == 0) {
			return fmt.Errorf("%w: cannot replace node %d under the same ID: no node with a new disk is connected as member "+
				"%d; start the new node at the member's address, or give it an ID that has never been used", ErrInvalidChange,
				member, member)
		}
	}
	return nil
}

// notice records the ids that are members, and since when each member is close behind the leader. It also records
// members that were removed since the change began: another change may remove a new member before this one has seen it.
func (o *operation) notice() {
	for _, m := range o.now.all() {
		o.seen[m.ID] = true
	}
	isFirst := o.removedBefore == nil
	if isFirst {
		o.removedBefore = map[uint64]bool{}
	}
	for _, id := range o.now.Removed {
		if isFirst {
			o.removedBefore[id] = true
		} else if !o.removedBefore[id] {
			o.seen[id] = true
		}
	}
	for _, p := range o.positions {
		if !p.isCaughtUp() {
			delete(o.close, p.ID)
		} else if o.close[p.ID].IsZero() {
			o.close[p.ID] = time.Now()
		}
	}
}

// closeBehind reports whether a member has been close behind the leader for half an election
// timeout.
func (o *operation) closeBehind(id uint64) bool {
	since, ok := o.close[id]
	return ok && time.Since(since) >= o.group.node.drive.ElectionTimeout()/2
}

// tell reports the next step to the caller.
func (o *operation) tell(s step) {
	o.phase, o.behind = s.phase, s.leaving
	for _, id := range s.wait {
		m := MemberProgress{ID: id}
		for _, p := range o.positions {
			if p.ID == id {
				m = MemberProgress{ID: id, Connected: p.Connected, Entries: p.Entries,
					Bytes: p.Bytes, Snapshot: p.Snapshot, Restoring: p.Restoring}
			}
		}
		m.ID = replicaid.Member(id)
		o.behind = append(o.behind, m)
	}
	if o.report != nil {
		o.report(ChangeProgress{Phase: o.phase, Members: o.behind, Now: o.now.public()})
	}
}

// step has the leader do one step.
func (o *operation) step(ctx context.Context, s step) error {
	r := *s.request
	if r.Op == opTransfer {
		return o.transfer(ctx)
	}
	_, err := o.group.node.control.call(ctx, o.group, o.leader, r)
	if isAny(err, ErrConflict, drive.ErrTransferFirst) {
		return errChanged
	}
	if errors.Is(err, drive.ErrNewVoters) {
		clear(o.close) // wait until they have been close for a while again: their disks may still be busy with the snapshot
	}
	// If the step may have been made, a new version may be the work of this change, and is no conflict.
	o.started = o.started || !surelyNotMade(err)
	return err
}

// surelyNotMade reports whether an error says that a step was not made. ErrClosed and ErrGroupFailed do
// not: the leader may have stopped after it.
func surelyNotMade(err error) bool {
	return isAny(err, drive.ErrNotLeader, drive.ErrNewVoters, drive.ErrBusy, drive.ErrGroupNotRunning, ErrChangePending, ErrNoQuorum,
		ErrInvalidChange)
}

// errChanged says that the membership is no longer the one that the step was planned for. The operation plans again.
var errChanged = errors.New("node: membership changed concurrently")

// transfer has a leader that is to be removed transfer the leadership to a remaining voter. The first attempt goes to
// the voter with the longest log, and each further attempt to the next one.
func (o *operation) transfer(ctx context.Context) error {
	stays := slices.DeleteFunc(slices.Clone(o.positions), func(p memberProgress) bool {
		return !p.Connected || !o.now.votes(p.ID) || slices.Contains(o.change.Remove, p.ID)
	})
	if len(stays) == 0 {
		if o.silent.IsZero() {
			o.silent = time.Now()
		}
		if time.Since(o.silent) < o.group.node.drive.ElectionTimeout() {
			return errChanged // connections may come back
		}
		return fmt.Errorf("%w: cannot remove the leader, node %d: none of the remaining voters is responding", ErrNoQuorum,
			replicaid.Member(o.leader))
	}
	o.silent = time.Time{}
	if o.transfers++; o.transfers > transfersMax {
		return fmt.Errorf("%w: cannot remove node %d while it is the leader: remove the other nodes first, or transfer "+
			"leadership manually: connect transfer", ErrTransferFailed, replicaid.Member(o.leader))
	}
	slices.SortFunc(stays, func(a, b memberProgress) int { return cmp.Compare(b.Match, a.Match) })
	to := stays[(o.transfers-1)%len(stays)].ID
	_, err := o.group.node.control.call(ctx, o.group, o.leader,
		controlRequest{Op: opTransfer, To: to})
	if err == nil || isAny(err, ErrTransferFailed, ErrInvalidChange) {
		return errChanged // the next look finds out who leads
	}
	return err
}

// goesOn reports whether an error is temporary, or specific to the node that was asked.
func (o *operation) goesOn(err error) bool {
	return isAny(err, errChanged, drive.ErrNotLeader, drive.ErrNewVoters, drive.ErrBusy, drive.ErrGroupNotRunning, ErrChangePending,
		ErrUnknown, ErrNoLeader, ErrGroupFailed) || errors.Is(err, ErrClosed) && !o.group.node.drive.Closing.Load()
}

// pause waits for a tick, and returns an error if this node can no longer finish the change.
func (g *Group) pause(ctx context.Context) error {
	if err := g.node.sleep(ctx, g.node.options.Tick); err != nil {
		return err
	}
	if g.drive.Failure() != nil {
		return g.drive.StopError()
	}
	if g.drive.RemovalUnconfirmed() {
		return nil // a remaining member will confirm the removal soon
	}
	return g.drive.ParticipationError()
}

// standing describes the present role of each node that the change names.
func (o *operation) standing() string {
	if o.now.Version == 0 {
		return ""
	}
	var parts []string
	for _, part := range o.asked.parts() {
		for _, id := range part.ids {
			parts = append(parts, fmt.Sprintf("node %d is %s", id, o.now.part(o.now.replicaOf(id))))
		}
	}
	return fmt.Sprintf("%s (version %d)", strings.Join(slices.Compact(parts), ", "), o.now.Version)
}

// part names the role of a node.
func (m *Membership) part(id uint64) string {
	switch {
	case m.votes(id):
		return "a voter"
	case m.learns(id):
		return "a learner"
	case m.has(id):
		return "an outgoing voter"
	}
	return "not a member"
}
