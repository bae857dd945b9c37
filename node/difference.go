package node

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/raft/drive"
	"github.com/connectraft/connect/internal/raft/replicaid"
)

// Divergence says how another member's replica has diverged from this one. It does not say which of the two is right.
type Divergence struct {
	Member uint64
	Found  time.Time // when this node noticed it
	Index  uint64    // the first entry at which the two are known to differ
	What   string    // human-readable: which response, and which fields of the state
}

// differenceAdvice is what to do about replicas that differ.
const differenceAdvice = "the state machine depends on something besides its commands, such as time.Now or the order of a " +
	"map, or the memory of a machine is damaged; find it with package smtest, start a program without the fault, and " +
	"replace the member that differs from the majority"

// checks holds the results of a group's comparisons.
type checks struct {
	program uint64       // see checksums.Program; the apply stage owns it
	waiting atomic.Int32 // see inspectionsMax
	mu      struct {
		sync.Mutex
		peers map[uint64]comparison // by replica ID; only members
	}
}

// pairing identifies two replicas. A restart builds a replica anew, perhaps with another program, so it voids what was found.
type pairing struct {
	self uint64 // this node's replica ID
	run  uint64 // of the peer
}

// comparison is what this replica knows of one peer's.
type comparison struct {
	of     pairing
	at     time.Time // of the last exchange
	unable bool      // the peer's program cannot be compared with this one
	upTo   uint64    // the answers up to this index are compared
	level  uint64    // this replica's applied index when both last had applied the same commands

	found   time.Time // zero = no difference
	answer  mismatch  // the first answer that differs
	excused mismatch  // the same among answers that may differ without harm; shown only while the states differ
	state   mismatch
	unsure  bool   // state comes from the Hash of two builds, whose algorithms may differ; shown only with an answer that differs
	stateAt uint64 // the newest index at which the states were compared
}

// mismatch is something that differs at an index. The zero value is none.
type mismatch struct {
	index uint64
	what  string
}

// comparisonWith returns what is known of a peer in its present run.
func (g *Group) comparisonWith(peer uint64) comparison {
	g.checks.mu.Lock()
	defer g.checks.mu.Unlock()
	return g.comparisonLocked(peer)
}

func (g *Group) comparisonLocked(peer uint64) comparison {
	run, _ := g.node.drive.Peers.Run(peer)
	of := pairing{g.node.id(), run}
	if c := g.checks.mu.peers[peer]; c.of == of {
		return c
	}
	return comparison{of: of}
}

// eachComparable calls visit for each other member that is alive, unless it is known that its program cannot be compared.
func (g *Group) eachComparable(visit func(peer uint64, c comparison)) {
	members := g.drive.Applier.Membership().State
	if !drive.IsMember(members, g.node.id()) {
		return
	}
	for _, peer := range drive.AllIDs(members) {
		if c := g.comparisonWith(peer); peer != g.node.id() && g.node.drive.Peers.Alive(peer) && !c.unable {
			visit(peer, c)
		}
	}
}

// peersToCompare returns the members with which an exchange is due. One that the peer has started lately counts too.
func (g *Group) peersToCompare() (peers []uint64) {
	g.eachComparable(func(peer uint64, c comparison) {
		if c.level != g.Applied() && time.Since(c.at) > compareEvery/2 {
			peers = append(peers, peer)
		}
	})
	return peers
}

// comparedWithAll returns the index up to which no peer needs this replica's answers any more.
func (g *Group) comparedWithAll() uint64 {
	index := g.Applied()
	g.eachComparable(func(_ uint64, c comparison) { index = min(index, c.upTo) })
	return index
}

// judge records the result of an exchange, and reports a new difference. other is nil if the peer cannot compare.
func (g *Group) judge(peer uint64, of pairing, own, other *checksums) {
	g.checks.mu.Lock()
	c := g.comparisonLocked(peer)
	if c.of != of || !drive.IsMember(g.drive.Applier.Membership().State, peer) {
		g.checks.mu.Unlock()
		return // the peer has restarted or left meanwhile
	}
	differed := c.differs()
	c.add(own, other, time.Now())
	if !g.drive.CaughtUp.Load() {
		c.at = time.Time{} // compare again as soon as it has
	}
	if g.checks.mu.peers == nil {
		g.checks.mu.peers = map[uint64]comparison{}
	}
	g.checks.mu.peers[peer] = c
	g.checks.mu.Unlock()

	compared := g.comparedWithAll()
	g.tasks.put(drive.Task{Inspect: func() { g.machine.trim(compared) }})
	switch {
	case c.differs() && !differed:
		d := c.difference(peer)
		detail := fmt.Sprintf("nodes %d and %d differ in %s: %s", g.node.options.ID, d.Member, d.What, differenceAdvice)
		g.log.Error("replicas differ", "peer", peer, "detail", detail)
		g.emit(Event{Kind: ReplicasDiverged, Peer: peer, Index: d.Index, Detail: detail})
	case differed && !c.differs():
		g.log.Info("replicas agree again", "peer", peer)
	}
}

// add takes in the result of an exchange.
func (c *comparison) add(own, other *checksums, now time.Time) {
	if c.unable = other == nil || other.Program != own.Program; c.unable {
		return
	}
	// A new build may correct an answer, and no client gets those of a replay. Neither does harm if the states stay equal.
	twoBuilds := own.Build != other.Build
	c.addAnswers(own.Answers, other.Answers, func(replayed bool) bool {
		if twoBuilds {
			return replayed || own.hasState() || other.hasState()
		}
		return replayed && (own.hasWholeState() || other.hasWholeState())
	})
	c.addStates(own.States, other.States, twoBuilds)
	c.at, c.upTo = now, max(c.upTo, min(own.Applied, other.Applied))
	if own.isLevelWith(other) {
		c.level = own.Applied
	}
	switch {
	case !c.differs():
		c.found = time.Time{}
	case c.found.IsZero():
		c.found = now
	}
}

func (c *comparison) differs() bool {
	return c.answer.index != 0 || c.state.index != 0 && (!c.unsure || c.excused.index != 0)
}

// addAnswers compares the checksums that cover the same answers. Both lists are in the order of the log.
func (c *comparison) addAnswers(own, other []answerSum, isExcused func(replayed bool) bool) {
	for _, a := range own {
		i, ok := slices.BinarySearchFunc(other, a, func(x, y answerSum) int {
			return cmp.Or(cmp.Compare(x.First, y.First), cmp.Compare(x.Nth, y.Nth))
		})
		if !ok || other[i].Last != a.Last || other[i].Sum == a.Sum {
			continue
		}
		first := &c.answer
		if isExcused(a.Replayed || other[i].Replayed) {
			first = &c.excused
		}
		if first.index == 0 {
			*first = mismatch{a.First, a.describe()}
		}
	}
}

func (a *answerSum) describe() string {
	switch {
	case a.command != "":
		return fmt.Sprintf("the answer to %q at index %d", a.command, a.First)
	case a.First == a.Last:
		return fmt.Sprintf("an answer at index %d", a.First)
	}
	return fmt.Sprintf("answers between index %d and %d", a.First, a.Last)
}

// addStates compares the newest state of which both have a checksum.
func (c *comparison) addStates(own, other []stateSum, twoBuilds bool) {
	for _, a := range slices.Backward(own) {
		for _, b := range slices.Backward(other) {
			index := max(a.First, b.First)
			if index > min(a.Last, b.Last) || index < c.stateAt || !a.isLike(&b) {
				continue
			}
			switch c.stateAt = index; {
			case slices.Equal(a.Sums, b.Sums):
				c.state, c.excused = mismatch{}, mismatch{}
			case c.state.index == 0:
				c.state = mismatch{index, fmt.Sprintf("the state%s at index %d", a.fieldsUnlike(&b), index)}
				c.unsure = twoBuilds && a.ByHash
			}
			return
		}
	}
}

// isLike reports whether two checksums were computed in the same way.
func (s *stateSum) isLike(other *stateSum) bool {
	return len(s.Sums) > 0 && len(s.Sums) == len(other.Sums) && s.ByHash == other.ByHash
}

// fieldsUnlike names the fields whose checksums differ, if they are known.
func (s *stateSum) fieldsUnlike(other *stateSum) string {
	var names []string
	for i, name := range s.fields {
		if s.Sums[i] != other.Sums[i] {
			names = append(names, name)
		}
	}
	if len(names) == 0 {
		return ""
	}
	return " (" + strings.Join(names, ", ") + ")"
}

func (c *comparison) difference(peer uint64) Divergence {
	answer := c.answer
	if c.state.index != 0 && c.excused.index != 0 && (answer.index == 0 || c.excused.index < answer.index) {
		answer = c.excused
	}
	first := cmp.Or(answer, c.state)
	d := Divergence{Member: replicaid.Member(peer), Found: c.found, Index: first.index, What: first.what}
	if answer.index != 0 && c.state.index != 0 {
		d.Index, d.What = min(answer.index, c.state.index), answer.what+" and "+c.state.what
	}
	return d
}

// forget drops what is known of members that have left: they may have a different state when they are added again.
func (c *checks) forget(left []uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, id := range left {
		delete(c.mu.peers, id)
	}
}

// Divergences returns the members whose replica is known to have diverged from this one, sorted by ID. An entry is
// cleared when either replica restarts or leaves the group. A divergence of states is also cleared when they compare
// equal again.
func (g *Group) Divergences() (list []Divergence) {
	g.checks.mu.Lock()
	defer g.checks.mu.Unlock()
	for peer := range g.checks.mu.peers {
		if c := g.comparisonLocked(peer); c.differs() && drive.IsMember(g.drive.Applier.Membership().State, c.of.self) {
			list = append(list, c.difference(peer))
		}
	}
	slices.SortFunc(list, func(a, b Divergence) int { return cmp.Compare(a.Member, b.Member) })
	return list
}

// differing is Status.Differs.
func (g *Group) differing() string {
	var parts []string
	for _, d := range g.Divergences() {
		parts = append(parts, fmt.Sprintf("from node %d in %s", d.Member, d.What))
	}
	if len(parts) == 0 {
		return ""
	}
	return "it differs " + strings.Join(parts, ", and ") + ": " + differenceAdvice
}
