package drive

import "time"

// commitStallTimeouts is the number of election timeouts without commit progress after which a leader is unhealthy.
const commitStallTimeouts = 4

// stepDownReportTimeouts is the number of election timeouts for which the status shows a step-down. It covers the election, the
// clients' retries and commitStallTimeouts, so that a next leader with the same fault reports its own stall by then.
const stepDownReportTimeouts = 20

// CommitStall returns for how long this leader has had uncommitted entries and committed none, and whether that is unhealthy.
func (g *Group) CommitStall() (_ time.Duration, isUnhealthy bool) {
	if !g.IsLeader() {
		return 0, false
	}
	stall := time.Duration(g.commitStallTicks.Load()) * g.Node.Tick
	return stall, stall >= commitStallTimeouts*g.Node.ElectionTimeout()
}

// measureCommitStall runs once per tick.
func (d *Driver) measureCommitStall() {
	s := d.core.Status()
	if d.IsLeader() && s.LastIndex > s.Commit && s.Commit == d.commitAtTick {
		d.commitStallTicks.Add(1)
	} else {
		d.commitStallTicks.Store(0)
	}
	d.commitAtTick = s.Commit
}

// cannotReplicate reports whether commits have stalled because no entry bytes reach a quorum, while the other voters could elect a
// leader. Heartbeats are small and have their own connection, so raft's quorum check can still succeed.
//
// Peers read their connections regardless of their disks, state machines and snapshots, so those cannot cause this condition.
func (d *Driver) cannotReplicate() bool {
	n, members := d.Node, d.core.Members()
	if _, isUnhealthy := d.CommitStall(); !isUnhealthy || n.IsBlocked == nil {
		return false
	}
	receives := func(id uint64) bool { return id == n.ID() || !n.IsBlocked(id) }
	return !IsQuorum(members, receives) && IsQuorum(members, n.Peers.Alive)
}

// stepDown gives up the leadership without a transfer, whose target would need the waiting entries. This replica has the longest log
// and could win again, so it abstains from campaigning. That ends after a few elections, because the others may be unable to win.
func (d *Driver) stepDown() {
	now, timeout := d.Node.Peers.Ticks(), int64(d.Node.ElectionTicks)
	d.Logger.Warn("entries do not reach a quorum: stepping down; check the network and its MTU")
	d.core.StepDown()
	d.backoffs.blocked.Start(now, timeout)
	d.abstainUntil = now + retryTimeouts*timeout
	d.Node.SteppedDown.Store(true)
	d.Node.Peers.steppedDownUntil.Store(now + stepDownReportTimeouts*timeout)
}

// RecentlySteppedDown reports whether a leader on this node has stepped down within stepDownReportTimeouts. A commit does not end
// that early, because small entries may pass where large ones are lost.
func (n *Node) RecentlySteppedDown() bool { return n.Peers.Ticks() < n.Peers.steppedDownUntil.Load() }

// abstains reports whether the election timer is suspended after stepDown. The replica still votes.
func (d *Driver) abstains() bool { return !d.IsLeader() && d.Node.Peers.Ticks() < d.abstainUntil }
