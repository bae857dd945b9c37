package membership

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/drive"
)

// Environment performs the I/O of a Changer. Its methods may block: package node runs the Changer on the caller's goroutine, and
// the simulation in a coroutine.
type Environment interface {
	// Call sends a request and waits for the response.
	Call(GroupRequest) (GroupReport, error)
	// PollVersions queries replicas. For each it yields the applied membership version, or 0 after a failure, and whether the replica
	// rejects this node as removed.
	PollVersions(replicas []uint64) iter.Seq2[uint64, bool]
	// Sleep waits for one tick. It fails if the change is canceled or the node stops.
	Sleep() error
	// Connected maps the replica IDs of this node and its connected peers to their incarnations.
	Connected() map[uint64]uint64
	// Membership returns the locally applied membership, completed with the configured addresses.
	Membership() *apply.Membership
	// CatchUp performs a linearizable read.
	CatchUp() error
	// Decommission marks a member as decommissioning in the catalog.
	Decommission(member uint64) error
	// OnProgress is called before each action.
	OnProgress(phase Phase, waitingFor []Progress)
}

// Changer drives a Change to completion from any node. It requests a report from the leader, plans one action, has the leader
// execute it, and repeats. So after a leader change it either finds the action done, or repeats it.
type Changer struct {
	// Replicas maps each member to add to its most recently connected replica. The caller may add entries before Run.
	Replicas map[uint64]uint64
	// Report is the leader's latest report. Its Leader is 0 until a leader has responded.
	Report GroupReport
	// Begun is set once a step may have been applied. From then on the version may differ from Change.Version.
	Begun bool
	// Term, if not 0, stops the change with a drive.NotLeaderError unless this node is the leader of that term. The caller may set it
	// before Run. It is cleared when the change has transferred that leadership in order to remove this node.
	Term uint64

	group      *drive.Group
	env        Environment
	requested  Change // with member IDs
	change     Change // with replica IDs: see resolve
	resolveErr error

	seen          map[uint64]bool  // replicas that were members at some time during the change
	removedBefore map[uint64]bool  // replicas that were removed before the change; nil until a leader has responded
	caughtUpAt    map[uint64]int64 // the tick since which each replica has been caught up
	transfers     int
	isolatedAt    *int64 // the tick since which too few of the remaining voters have been connected to the leader

	// Only the marks in the catalog are durable, and they suffice to resume a decommissioning on any node.
	isMarked   bool
	unlistedAt *int64 // the tick at which the shard map stopped listing the members to remove
}

// NewChanger prepares a change, which names members by their member IDs.
func NewChanger(g *drive.Group, change Change, env Environment) *Changer {
	return &Changer{Replicas: map[uint64]uint64{}, Report: GroupReport{Membership: &apply.Membership{}},
		group: g, env: env, requested: change, seen: map[uint64]bool{}, caughtUpAt: map[uint64]int64{}}
}

// Run returns when the change is complete or has failed.
func (c *Changer) Run() error {
	_ = c.resolve() // for hasRemovedSelf if no leader responds; inspect resolves again and keeps the error
	// A deposed leader may report a stale membership. It cannot commit a step, so only the final report needs confirmed leadership.
	confirm := false
	for {
		if err := c.inspect(confirm); err != nil {
			if errors.Is(err, drive.ErrRemoved) && c.hasRemovedSelf() {
				return c.awaitQuorumApplied()
			}
			return err
		}
		if c.leaderLags() {
			if err := c.pause(); err != nil {
				return err
			}
			continue
		}
		next, err := c.decide()
		isFinal := err != nil || next.isComplete
		if isFinal && !confirm {
			confirm = true
			continue
		}
		confirm = isFinal
		if err != nil {
			return err
		}
		if next.isComplete && c.quorumHasApplied() {
			return nil
		}
		c.env.OnProgress(next.phase, next.waitingFor)
		if next.phase == PhaseTransferring {
			err = c.transfer()
		} else if len(next.Changes) > 0 {
			if err = c.propose(next.ConfStep); err == nil {
				continue
			}
		}
		if err != nil && !c.isRetryable(err) {
			return err
		}
		waitErr := c.pause()
		if errors.Is(waitErr, drive.ErrRemoved) && c.hasRemovedSelf() {
			return c.awaitQuorumApplied()
		}
		if waitErr != nil {
			return errors.Join(waitErr, err)
		}
	}
}

// inspect updates Report. It waits for a leader if there is none, unless Term is set.
func (c *Changer) inspect(confirm bool) error {
	for {
		report, err := GroupReport{}, drive.ErrNoLeader
		leader := c.group.Leader.Load()
		// Check after loading the leader, so that a change with a Term never addresses another node.
		if err := c.group.CheckTerm(c.Term); err != nil {
			return err
		}
		if leader != 0 {
			report, err = c.env.Call(GroupRequest{Kind: InspectLeader, Peer: leader, Group: c.group.ID,
				Joining: c.change.joining(), Confirm: confirm})
		}
		if err == nil && report.IsLeader {
			report.Leader = leader
			c.record(report)
			c.resolveErr = c.resolve()
			return nil
		}
		if err != nil && !c.isRetryable(err) {
			return err
		}
		if waitErr := c.pause(); waitErr != nil {
			return errors.Join(waitErr, err)
		}
	}
}

// record stores a leader's report. Replicas that were removed during the change count as seen, because another change may remove a new
// member before any report has listed it.
func (c *Changer) record(report GroupReport) {
	c.Report = report
	for _, id := range drive.AllIDs(report.Membership.ConfState) {
		c.seen[id] = true
	}
	isFirst := c.removedBefore == nil
	if isFirst {
		c.removedBefore = map[uint64]bool{}
	}
	for _, id := range report.Membership.Removed {
		if isFirst {
			c.removedBefore[id] = true
		} else if !c.removedBefore[id] {
			c.seen[id] = true
		}
	}
	for _, p := range report.Progress {
		if !p.IsCaughtUp() {
			delete(c.caughtUpAt, p.ID)
		} else if _, ok := c.caughtUpAt[p.ID]; !ok {
			c.caughtUpAt[p.ID] = c.ticks()
		}
	}
}

// resolve translates the requested member IDs to replica IDs. A member that is added, or that replaces itself, resolves to its
// connected replica, and its other replicas are removed.
func (c *Changer) resolve() error {
	now, requested, connected := c.Report.Membership, c.requested, c.env.Connected()
	change := Change{Version: requested.Version}
	for _, member := range requested.Remove {
		change.Remove = append(change.Remove, drive.ReplicasOf(now.ConfState, member)...)
		if self := c.group.Node.ID(); replicaid.Same(member, self) {
			change.Remove = append(change.Remove, self) // even if it was removed already
		}
		change.Remove = append(change.Remove, member)
	}
	resolveNew := func(members []apply.Member) (replicas []apply.Member) {
		for _, m := range members {
			member := m.ID
			m.ID = drive.ReplicaOf(now.ConfState, member)
			if connected[m.ID] == 0 && (slices.Contains(requested.Remove, member) || !isVoter(now, m.ID)) {
				for _, id := range slices.Sorted(maps.Keys(connected)) {
					if replicaid.Same(id, member) {
						c.Replicas[member] = id
					}
				}
				m.ID = cmp.Or(c.Replicas[member], m.ID)
			}
			if !isVoter(now, m.ID) { // a voter's successor that is catching up stays
				change.Remove = append(change.Remove, drive.ReplicasOf(now.ConfState, member)...)
			}
			change.Remove = slices.DeleteFunc(change.Remove, func(id uint64) bool { return id == m.ID })
			replicas = append(replicas, m)
		}
		return replicas
	}
	change.Add, change.Learn = resolveNew(requested.Add), resolveNew(requested.Learn)
	for _, member := range requested.Promote {
		change.Promote = append(change.Promote, drive.ReplicaOf(now.ConfState, member))
	}
	for _, m := range requested.Readdress {
		m.ID = drive.ReplicaOf(now.ConfState, m.ID)
		change.Readdress = append(change.Readdress, m)
	}
	slices.Sort(change.Remove)
	change.Remove = slices.Compact(change.Remove)
	c.change = change
	for _, m := range change.Add {
		member := replicaid.Member(m.ID)
		wasConnected := connected[m.ID] != 0 || c.Replicas[member] != 0
		if slices.Contains(requested.Remove, member) && (m.ID == member || !wasConnected) {
			return fmt.Errorf("%w: cannot replace node %d under the same ID: no node with a new disk is connected as member "+
				"%d; start the new node at the member's address, or give it an ID that has never been used", drive.ErrInvalidChange,
				member, member)
		}
	}
	return nil
}

// leaderLags reports whether this node has applied Change.Version and the leader has not. The members that the leader has listed may
// then have been removed before the change was requested, so they no longer count as seen.
func (c *Changer) leaderLags() bool {
	v := c.change.Version
	if v <= c.Report.Membership.Version || v > c.group.Applier.Membership().Version {
		return false
	}
	if !c.Begun {
		clear(c.seen)
		c.removedBefore = nil
	}
	return true
}

// decide returns the next action, or the reason why the change is impossible.
func (c *Changer) decide() (action, error) {
	if c.resolveErr != nil {
		return action{}, c.resolveErr
	}
	now := c.Report.Membership
	if v := c.change.Version; v != 0 && !c.Begun && (v < c.Report.EquivalentVersion || v > now.Version) {
		return action{}, fmt.Errorf("%w: the current version is %d (%s); review the membership before retrying",
			drive.ErrConflict, now.Version, drive.DescribeMembership(now))
	}
	next, err := c.change.plan(&c.Report, c.seen, func(id uint64) bool {
		at, ok := c.caughtUpAt[id]
		return ok && c.since(at) >= c.group.Node.ElectionTimeout()/2
	})
	if err == nil {
		next, err = c.deferRemoval(next)
	}
	if err != nil {
		return action{}, err
	}
	return c.checkEarlyPromotion(next)
}

// checkEarlyPromotion returns next, unless that promotes voters ahead of a removal which would then be rejected. The leader checks only
// one step at a time, and the failed change would leave a larger quorum that depends on the new voters.
func (c *Changer) checkEarlyPromotion(next action) (action, error) {
	now := c.Report.Membership
	isSwitch := next.phase == PhaseSwitching && len(next.Changes) > 0
	isLastStep := len(next.Changes) == len(c.change.promotions(now))+len(c.change.removals(now))
	if !isSwitch || isLastStep {
		return next, nil
	}

	voters := c.change.finalVoters(now)
	down := slices.DeleteFunc(slices.Clone(voters), func(id uint64) bool { return c.Report.ProgressOf(id).Connected })
	if 2*len(down) < len(voters) {
		c.isolatedAt = nil
		return next, nil
	}
	if c.mayReconnect() {
		return action{phase: PhaseSwitching}, nil
	}
	return action{}, fmt.Errorf("%w: the change would leave voters %v, unreachable %v", drive.ErrNoQuorum,
		replicaid.Members(voters), replicaid.Members(down))
}

// mayReconnect reports whether to keep waiting for disconnected voters. The wait starts at the first call, and lasts one election timeout.
func (c *Changer) mayReconnect() bool {
	if c.isolatedAt == nil {
		c.isolatedAt = new(c.ticks())
	}
	return c.since(*c.isolatedAt) < c.group.Node.ElectionTimeout()
}

// errReplan means that the group is no longer in the state that the action was planned for.
var errReplan = errors.New("node: membership changed concurrently")

func (c *Changer) propose(step ConfStep) error {
	step.Term = c.Term
	_, err := c.env.Call(GroupRequest{Kind: ChangeMembers, Peer: c.Report.Leader, Group: c.group.ID, ConfStep: step})
	if drive.IsAny(err, drive.ErrConflict, drive.ErrTransferFirst) {
		return errReplan
	}
	if errors.Is(err, drive.ErrNewVoters) {
		clear(c.caughtUpAt) // start the wait again: their disks may still be busy with the snapshot
	}
	// ErrClosed and ErrGroupFailed are not rejections: the leader may have stopped after the step.
	if !drive.IsAny(err, drive.ErrNotLeader, drive.ErrNewVoters, drive.ErrBusy, drive.ErrGroupNotRunning, drive.ErrChangePending,
		drive.ErrNoQuorum, drive.ErrInvalidChange) {
		c.Begun = true
	}
	return err
}

const transferAttemptsMax = 8

// transfer moves leadership from a leader that is to be removed to a remaining voter. The leader chooses it, because only the
// leader has the apply backlogs. Once half of the attempts have failed, the voters are tried in turn, by log length.
func (c *Changer) transfer() error {
	leader := c.Report.Leader
	targets := slices.DeleteFunc(slices.Clone(c.Report.Progress), func(p Progress) bool {
		return !p.Connected || !isVoter(c.Report.Membership, p.ID) || slices.Contains(c.change.Remove, p.ID)
	})
	if len(targets) == 0 {
		if c.mayReconnect() {
			return errReplan
		}
		return fmt.Errorf("%w: cannot remove the leader, node %d: none of the remaining voters is responding", drive.ErrNoQuorum,
			replicaid.Member(leader))
	}
	c.isolatedAt = nil
	if c.transfers == transferAttemptsMax {
		return fmt.Errorf("%w: cannot remove node %d while it is the leader: remove the other nodes first, or transfer "+
			"leadership manually: connect transfer", drive.ErrTransferFailed, replicaid.Member(leader))
	}

	slices.SortFunc(targets, func(a, b Progress) int { return cmp.Compare(b.Match, a.Match) })
	target := targets[c.transfers%len(targets)].ID
	request := GroupRequest{Kind: TransferLeader, Peer: leader, Group: c.group.ID, Transferee: target}
	if c.transfers < transferAttemptsMax/2 {
		for _, p := range targets {
			request.Candidates = append(request.Candidates, p.ID)
		}
	}

	if err := c.group.CheckTerm(c.Term); err != nil { // the progress callback may have taken long
		return err
	}
	c.transfers++
	_, err := c.env.Call(request)
	// The target of a transfer campaigns in the next term. In any later term, leadership may have been lost for another reason.
	if err == nil && c.group.Term.Load() == c.Term+1 {
		c.Term = 0
	}
	if err == nil || drive.IsAny(err, drive.ErrTransferFailed, drive.ErrInvalidChange) {
		return errReplan // the next report shows who leads
	}
	return err
}

// quorumHasApplied reports whether a quorum has applied the new membership, which means that their disks record it as committed. A
// change that removes members must wait for this, because the caller may then shut the removed nodes down permanently. The remaining
// voters can elect a leader without those nodes only if one of them has the removal, and the current leader may fail next.
func (c *Changer) quorumHasApplied() bool {
	if len(c.change.Remove) == 0 {
		return true
	}
	now, removesSelf := c.Report.Membership, slices.Contains(c.change.Remove, c.group.Node.ID())
	voters, applied := now.ConfState.GetVoters(), 0
	for version, isRejected := range c.env.PollVersions(voters) {
		// A member that has applied this node's removal rejects its connections.
		if version >= now.Version || (removesSelf && isRejected) {
			applied++
		}
		if applied > len(voters)/2 {
			return true
		}
	}
	return false
}

// awaitQuorumApplied finishes a change that has removed this node. So far only one remaining member has confirmed the removal, and
// that member may fail next. If no leader has ever responded, the node was removed before the change, and need not wait.
func (c *Changer) awaitQuorumApplied() error {
	for c.Report.Leader != 0 && !c.quorumHasApplied() {
		if err := c.env.Sleep(); err != nil {
			return fmt.Errorf("%w: a quorum of the remaining voters has not yet confirmed the removal of this node: keep it "+
				"running", err)
		}
	}
	return nil
}

// hasRemovedSelf reports whether the change has removed this node and is complete. The leader no longer responds to a removed node, so
// this uses the newest membership that the node has applied or received. A node that was removed before the change has no current
// information on other members, so then only a change that names no other node counts as complete.
func (c *Changer) hasRemovedSelf() bool {
	if !slices.Contains(c.change.Remove, c.group.Node.ID()) {
		return false
	}
	if r := &c.requested; c.Report.Membership.Version == 0 && len(r.joining())+len(r.Readdress)+len(r.Remove) > 1 {
		return false
	}
	now := c.env.Membership()
	if removal := c.group.Removal.Evidence(); removal != nil && removal.Told {
		now = c.group.Removal.ReportedMembership()
	}
	if now.Version > c.Report.Membership.Version {
		c.Report.Membership, c.Report.WithoutAddress = now, nil
	}
	next, err := c.change.plan(&c.Report, c.seen, func(uint64) bool { return true })
	return err == nil && next.isComplete
}

// isRetryable reports whether an error is temporary, or specific to the node that returned it.
func (c *Changer) isRetryable(err error) bool {
	isPeerClosed := errors.Is(err, drive.ErrClosed) && !c.group.Node.Closing.Load()
	return isPeerClosed || drive.IsAny(err, errReplan, drive.ErrNotLeader, drive.ErrNewVoters, drive.ErrBusy, drive.ErrGroupNotRunning,
		drive.ErrChangePending, drive.ErrUnknown, drive.ErrNoLeader, drive.ErrGroupFailed)
}

func (c *Changer) pause() error { return cmp.Or(c.env.Sleep(), RetryError(c.group)) }
func (c *Changer) ticks() int64 { return c.group.Node.Peers.Ticks() }

func (c *Changer) since(tick int64) time.Duration {
	return time.Duration(c.ticks()-tick) * c.group.Node.Tick
}

// RetryError returns the reason why this node must stop retrying requests to the leader, or nil.
func RetryError(g *drive.Group) error {
	if g.Failure() != nil {
		return g.StopError()
	}
	if g.Removal.IsUnconfirmed() {
		return nil // a remaining member will confirm the removal soon
	}
	return g.ParticipationError()
}
