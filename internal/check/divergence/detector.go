// Package divergence detects replicas that have applied the same commands with different results, which Raft cannot notice.
//
// Each replica computes checksums of its recent responses and of its state ([Machine]). The choice of what to checksum depends
// only on the log, so it needs no coordination. Two checksums are compared only if they cover the same indexes.
//
// Two members compare a group in one exchange: the request and the response each carry the sender's [Checksums], and both
// members reach the same result. An exchange appends nothing to the log and does not wake a quiesced group. It is repeated
// only after one of the members has applied more entries or has restarted, or to send a diverged peer the results of
// other comparisons, which it needs to find out whether it is outvoted (quorum.go).
//
// Large states, and those of different programs, also need the exchanges that rows.go describes.
package divergence

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/internal/engine/raft/drive"
	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/internal/state/value"
	"github.com/connectraft/connect/internal/system/async"
	"github.com/connectraft/connect/internal/system/executable"
	"github.com/connectraft/connect/statemachine"
)

const (
	compareInterval = 5 * time.Second
	// After each group the Detector sleeps in proportion to the work done, including the work for requests from peers. Detection
	// therefore uses a few percent of one CPU, regardless of the number of groups and the cost of their Hash methods.
	groupPause      = 4 * time.Millisecond
	valuePause      = 5 * time.Microsecond  // per value in a digest
	responsePause   = 80 * time.Microsecond // per responseSum sent
	hashPauseFactor = 50                    // multiplies the duration of Hash, of a sample on disk, and of row checksums
	pauseMax        = 10 * time.Minute
	// inspectionsMax limits the calls of Host.Inspect that exchanges may queue behind a stalled state machine.
	inspectionsMax = 16
)

// Host connects a Group to the node that runs it.
type Host interface {
	// Inspect queues f on the apply stage. It returns false if the group has stopped.
	Inspect(f func()) bool
	// Exchange calls Group.Serve on a peer.
	Exchange(peer, after uint64, own *Checksums) (*Checksums, error)
	// Diverged reports a newly detected divergence.
	Diverged(peer uint64, r Report)
	// Reworded reports, maybe repeatedly, that a response differs in its text, and that no checksum of the whole
	// state shows whether that is harmless.
	Reworded(peer uint64)
}

// Detector starts the exchanges for all groups of a node, one at a time.
type Detector struct {
	// wake starts the next round early.
	wake     chan struct{}
	commands uint64 // checksum of the command declarations
	build    uint64 // see executable.ID
}

// NewDetector returns a Detector for a service with the given command declarations.
func NewDetector(commands map[string]string) *Detector {
	d := &Detector{wake: make(chan struct{}, 1), build: executable.ID()}
	for _, name := range slices.Sorted(maps.Keys(commands)) {
		d.commands = value.Mix(d.commands, value.BytesSum([]byte(name+" "+commands[name])))
	}
	return d
}

// Run periodically compares the groups that eachGroup visits, until ctx is done.
func (d *Detector) Run(ctx context.Context, eachGroup func(visit func(*Group))) {
	var rows sync.WaitGroup
	roundEnded := make(chan struct{}, 1)
	rows.Go(func() { runRows(ctx, roundEnded, eachGroup) })
	defer rows.Wait()
	defer close(roundEnded)

	ticker := time.NewTicker(compareInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-d.wake:
		case <-ctx.Done():
			return
		}
		eachGroup(func(g *Group) {
			if !g.drive.CaughtUp.Load() || !g.Machine.used.Load() || ctx.Err() != nil {
				return
			}
			if peers := g.peersToCompare(); len(peers) > 0 {
				async.Sleep(ctx, groupPause+time.Duration(g.compareWith(ctx, peers))*responsePause)
			}
			if pause := time.Duration(g.Machine.pause.Swap(0)); pause > 0 {
				async.Sleep(ctx, min(pause, pauseMax))
			}
		})
		async.Signal(roundEnded)
	}
}

// Group compares the local replica of a Raft group with the replicas of its peers. Its methods are safe for concurrent use.
type Group struct {
	// Machine is the wrapped state machine that the apply stage must use.
	Machine *Machine

	detector *Detector
	host     Host
	drive    *drive.Group // only read, except for SetOutvoted
	queued   atomic.Int32 // see inspectionsMax
	// program and build cache their fields of Checksums. requestedAt is Machine.index at the last exchange that this node has
	// started. The apply stage owns them.
	program, build, requestedAt uint64
	// comparingUntil holds the time.Time at which IsComparing ends.
	comparingUntil atomic.Value
	// awaitedIndex is the index that a comparison with another binary must cover to end IsComparing. It is 0 until observationPeriod ends.
	awaitedIndex atomic.Uint64

	mu sync.Mutex
	// peers holds the results by replica ID. Invariant: it contains only members of the group.
	peers map[uint64]comparison
	// outvotedAt is the applied index at which the replica became outvoted, while it is.
	outvotedAt uint64
}

// NewGroup wraps the state machine of a group.
func (d *Detector) NewGroup(g *drive.Group, machine statemachine.Machine, host Host) *Group {
	wrapped := &Machine{Machine: machine, group: g.ID, log: g.Logger, caughtUp: &g.CaughtUp}
	return &Group{Machine: wrapped, detector: d, host: host, drive: g, peers: map[uint64]comparison{}}
}

// compareWith exchanges checksums with peers, and returns the number of response checksums in each request. A failed exchange is
// retried in the next round.
func (g *Group) compareWith(ctx context.Context, peers []uint64) (responses int) {
	own, err := g.checksums(ctx, g.comparedWithAll(), 0, 0, nil)
	if err != nil {
		return 0
	}
	request := own.packed()
	for _, peer := range peers {
		before := g.comparisonWith(peer)
		other, err := g.host.Exchange(peer, before.comparedUpTo, request)
		switch {
		case err == nil && other != nil && other.unpack() == nil:
			g.record(peer, before.pair, own, other)
		case errors.Is(err, drive.ErrGroupFailed):
			g.record(peer, before.pair, own, nil)
		}
	}
	return len(own.Responses)
}

// Serve handles an exchange that a peer has started. It returns the local checksums, omitting responses up to the index after.
func (g *Group) Serve(ctx context.Context, peer, after uint64, other *Checksums) (*Checksums, error) {
	if other == nil {
		return nil, drive.ErrFrame
	}
	if err := other.unpack(); err != nil {
		return nil, err
	}
	before := g.comparisonWith(peer)
	own, err := g.checksums(ctx, after, other.RowSeed, other.Rows.Work, other)
	if err != nil {
		return nil, err
	}
	if other.RowSeed == 0 {
		g.record(peer, before.pair, own, other)
	}
	return own.packed(), nil
}

// checksums runs collect on the apply stage, and waits for the result.
func (g *Group) checksums(ctx context.Context, after, rowSeed uint64, rowWork int, other *Checksums) (*Checksums, error) {
	if g.drive.Failure() != nil {
		return nil, drive.ErrGroupFailed
	}
	if g.queued.Add(1) > inspectionsMax {
		g.queued.Add(-1)
		return nil, drive.ErrBusy
	}
	done := make(chan *Checksums, 1)
	collect := func() {
		g.queued.Add(-1)
		done <- g.collect(after, rowSeed, rowWork, other)
	}
	if !g.host.Inspect(collect) {
		return nil, drive.ErrGroupNotRunning
	}
	select {
	case own := <-done:
		return own, nil
	case <-time.After(g.collectTimeout()):
		return nil, drive.ErrBusy
	case <-ctx.Done():
		return nil, drive.ErrClosed
	}
}

func (g *Group) collectTimeout() time.Duration { return g.drive.Node.ElectionTimeout() / 2 }

// collect returns the local checksums, omitting responses up to the index after. other is nil if this node starts the exchange.
func (g *Group) collect(after, rowSeed uint64, rowWork int, other *Checksums) *Checksums {
	m, applied := g.Machine, g.drive.Applier.Applied()
	if g.program == 0 {
		g.program = value.Mix(g.detector.commands, value.Form(stateTypeOf(m)))
		g.build = value.Mix(value.Mix(g.detector.build, g.program), value.BytesSum([]byte(stateTypeOf(m).String())))
	}
	own := &Checksums{Program: g.program, Build: g.build, Applied: applied, Since: m.unchangedSince(applied),
		Timers: m.pendingTimers(), OnDisk: g.drive.DiskState != nil, RowSeed: rowSeed}
	if checker := typed.As[contract.ReplayChecker](m.Unwrap()); checker != nil {
		own.ZoneData = checker.ZoneData()
	}
	wantsCurrent := other == nil || own.hasSameCommands(other)
	structures, mayBeInRollout := g.otherBinaries()

	if rowSeed != 0 {
		m.windowWork, m.peerStructures, own.windowRows = rowWork, structures, m.windowRows
		if wantsCurrent {
			own.Rows = m.rowsAt(applied, rowSeed, rowWork)
		} else if other.Rows.Index == m.windowRows.Index { // rows of another window would only use up the requester's budget
			own.Rows = m.windowRows
		}
		return own
	}

	own.Agreed = g.agreed()
	if mayBeInRollout || other != nil && other.Build != own.Build {
		own.Structure = m.structure()
	}
	m.wantPortable = own.Structure != nil

	if other == nil {
		// A slow checksum of the current state would make the exchange time out. Under writes it would also be useless, because
		// the peer has another state by then. The checksum at the start of the next window is compared instead.
		if isBusy := m.index != g.requestedAt; isBusy && m.sumTook > g.collectTimeout()/2 {
			own.Since, wantsCurrent = applied+1, false
		}
		g.requestedAt = m.index
	}
	own.Responses, own.States = slices.Clone(m.responsesAfter(after)), slices.Clone(m.states)
	if wantsCurrent {
		own.States = append(own.States, m.stateAt(applied))
	}
	m.wantState = true
	return own
}

// comparisonWith returns the results for a peer since its last restart.
func (g *Group) comparisonWith(peer uint64) comparison {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.comparisonLocked(peer)
}

func (g *Group) comparisonLocked(peer uint64) comparison {
	run, _ := g.drive.Node.Peers.Run(peer)
	pair := replicaPair{g.drive.Node.ID(), run}
	if c := g.peers[peer]; c.pair == pair {
		return c
	}
	return comparison{pair: pair}
}

// eachComparable calls visit for each live peer in the group, except those whose replica has failed.
func (g *Group) eachComparable(visit func(peer uint64, c comparison)) {
	members := g.drive.Applier.Membership().ConfState
	if !drive.IsMember(members, g.drive.Node.ID()) {
		return
	}
	for _, peer := range drive.AllIDs(members) {
		if c := g.comparisonWith(peer); peer != g.drive.Node.ID() && g.drive.Node.Peers.Alive(peer) && !c.hasFailed {
			visit(peer, c)
		}
	}
}

// otherBinaries returns the known structures of the state in other binaries. mayExist is set if a peer runs another binary, or has not
// been compared since its start.
func (g *Group) otherBinaries() (structures []value.Structure, mayExist bool) {
	g.eachComparable(func(_ uint64, c comparison) {
		mayExist = mayExist || c.otherBinary || c.comparedUpTo == 0
		if c.structure != nil {
			structures = append(structures, c.structure)
		}
	})
	return structures, mayExist
}

// peersToCompare returns the peers with which an exchange is due. Exchanges that a peer has started count too.
func (g *Group) peersToCompare() (peers []uint64) {
	g.eachComparable(func(peer uint64, c comparison) {
		hasNewEntries := c.settledAt != g.drive.Applier.Applied() && time.Since(c.comparedAt) > compareInterval/2
		hasNewResults := c.diverged() && !maps.Equal(c.ownAgreed, g.agreed())
		if hasNewEntries || hasNewResults {
			peers = append(peers, peer)
		}
	})
	return peers
}

// comparedWithAll returns the index up to which no peer needs this replica's responses any more.
func (g *Group) comparedWithAll() uint64 {
	index := g.drive.Applier.Applied()
	g.eachComparable(func(_ uint64, c comparison) { index = min(index, c.comparedUpTo) })
	return index
}

// record stores the result of an exchange, and reports a new divergence. other is nil if the peer's replica has failed.
func (g *Group) record(peer uint64, pair replicaPair, own, other *Checksums) {
	g.mu.Lock()
	c := g.comparisonLocked(peer)
	if c.pair != pair || !drive.IsMember(g.drive.Applier.Membership().ConfState, peer) {
		g.mu.Unlock()
		return // the peer has restarted or left meanwhile
	}
	wasDiverged := c.diverged()
	c.update(own, other, time.Now())
	if !g.drive.CaughtUp.Load() {
		c.comparedAt = time.Time{} // compare again as soon as this replica has caught up
	}
	g.peers[peer] = c
	g.judgeLocked()
	hasQuorum := g.quorumRunsThisBinaryLocked()
	g.mu.Unlock()

	if len(g.Reports()) > 0 { // see peersToCompare
		async.Signal(g.detector.wake)
	}

	compared := g.comparedWithAll()
	g.host.Inspect(func() {
		g.Machine.trim(compared)
		checker := typed.As[contract.ReplayChecker](g.Machine.Unwrap())
		if checker == nil {
			return
		}
		checker.SetStanding(hasQuorum, g.drive.IsOutvoted())
		if !c.otherBinary && !c.otherZoneData {
			checker.MarkUnstable(c.fields, c.response.index != 0 || c.tolerated.index != 0)
		}
	})
	switch {
	case c.diverged() && !wasDiverged:
		g.host.Diverged(peer, c.report(peer))
	case wasDiverged && !c.diverged():
		g.drive.Logger.Info("replicas are consistent again", "peer", peer)
	case c.isReworded:
		g.host.Reworded(peer)
	}
}

// Forget discards the results for removed members, which may have a different state if they are added again. It must be
// called after each membership change, which may also change the quorum.
func (g *Group) Forget(removed []uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, id := range removed {
		delete(g.peers, id)
	}
	g.judgeLocked()
}

// Reports returns the current divergences, sorted by member ID.
func (g *Group) Reports() (list []Report) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for peer := range g.peers {
		if c := g.comparisonLocked(peer); c.diverged() && drive.IsMember(g.drive.Applier.Membership().ConfState, c.pair.self) {
			list = append(list, c.report(peer))
		}
	}
	slices.SortFunc(list, func(a, b Report) int { return cmp.Compare(a.Member, b.Member) })
	return list
}
