package placement

import (
	"cmp"
	"math"
	"slices"

	"github.com/connectraft/connect/internal/engine/identity/replicaid"
)

// Cluster is the input of Plan. All IDs are replica IDs, except for the keys of Zones.
type Cluster struct {
	// Members lists the voters of group 1.
	Members []Member
	// Zones maps a member ID to its zone. Members without a zone count as one zone.
	Zones  map[uint64]string
	Shards []ShardState
}

// Member is a node that may store replicas.
type Member struct {
	ID uint64
	// Silent is true if the planner cannot reach the node, and Dead if that has lasted for Config.DeadAfter.
	Silent, Dead              bool
	Decommissioning, DiskFull bool
	// Returned is another replica of this member that runs while ID is silent, or 0. Such a node has usually got its previous disk
	// back, and will rejoin group 1, so its voters are not lost.
	Returned uint64
}

// ShardState is what the planner knows about a shard. Voters is empty if no replica has reported a membership.
type ShardState struct {
	Shard
	// Unavailable is true if the shard has had no leader for longer than an election takes.
	Unavailable bool
	// Unreached lists the voters that the shard's leader has not reached for Config.DeadAfter.
	Unreached []uint64
	// Move is the shard's move in the previous plan, if any. Its latest step may not be visible in Shard yet.
	Move Move
	// Stalled is true if the shard's learner has filled its node, or has made no progress for Config.DeadAfter.
	Stalled bool
	// Failed lists the targets of the shard's stalled moves, oldest first.
	Failed []uint64
}

// Move replaces the voter From with the replica To.
type Move struct{ From, To uint64 }

// Decision is the result of Plan.
type Decision struct {
	// Moves holds the moves that are in progress or about to start, by group.
	Moves map[uint64]Move
	// Steps has at most one step per shard.
	Steps []Step
	// PausedBy lists the nodes that are silent but not dead. While there are any, the planner only replaces replicas.
	PausedBy []uint64
	// NoTarget lists the shards that must replace a voter, but have no node to move it to.
	NoTarget []uint64
}

// reason is the purpose of a move. The constants are in order of priority.
type reason int8

const (
	replaceLost    reason = iota // the voter's node is dead or removed, or has a new replica ID
	replaceLeaving               // the voter's node is decommissioning
	spreadZones
	balanceCounts
)

// node is the state of a replica ID during one plan.
type node struct {
	id uint64
	// member is the zero value if the node was removed. Its ID differs from id if the replica is obsolete.
	member Member
	zone   string
	// load counts the node's voters, as if the chosen moves were complete.
	load int
	// isProvisional is true if a shard may still need the member's previous disk, so that an operator may put that disk back. The
	// replicas on the current disk would then be lost. A provisional node therefore only replaces its own member's voters: the return
	// of any number of disks then leaves each shard with as many voters as it had without them.
	isProvisional bool
}

// candidate is a possible move. A plan may compare 35,000 of them once per target, so comparisons avoid map lookups.
type candidate struct {
	shard    *ShardState
	from, to *node
	reason   reason
	// crowding is the change in the number of pairs of voters that share a zone. A positive value reduces zone spread.
	crowding int8
	rank     rank
}

func (c *candidate) move() Move       { return Move{c.from.id, c.to.id} }
func (c *candidate) hasLearner() bool { return slices.Contains(c.shard.Learners, c.to.id) }
func (c *candidate) gain() int        { return c.from.load - c.to.load }

// isUseless reports whether a move would not improve the placement.
func (c *candidate) isUseless() bool { return c.reason == balanceCounts && c.gain() < 2 }

// planner holds the state of one call of Plan.
type planner struct {
	Cluster
	Decision
	// nodes holds the members and the voters by replica ID, and targets the members that may receive a replica.
	nodes   map[uint64]*node
	targets []*node
	// buffer is reused by replacements.
	buffer []candidate
}

// Plan chooses at most one move per shard and per target node, and returns the next step of each.
//
// Moves in progress compete with new moves in every plan, and a learner whose move is not chosen is removed. This covers learners
// that block a more urgent move, learners that are no longer useful, and learners that another planner has added.
//
// Moves end, because each one lowers the tuple (voters to replace, pairs of voters that share a zone, sum of the squares of the nodes'
// replica counts) in lexicographic order.
func Plan(c Cluster) Decision {
	p := newPlanner(c)
	var candidates []*candidate
	for i := range c.Shards {
		if s := &c.Shards[i]; s.acceptsSteps() && !s.Stalled {
			candidates = append(candidates, p.candidates(s)...)
		}
	}
	paused := map[uint64]bool{}
	for len(candidates) > 0 {
		best := slices.MinFunc(candidates, compare)
		p.Moves[best.shard.Group], paused[best.shard.Group] = best.move(), p.isPaused(best)
		best.from.load--
		best.to.load++
		candidates = slices.DeleteFunc(candidates, func(c *candidate) bool { return c.shard == best.shard || c.to == best.to || c.isUseless() })
	}
	for _, s := range c.Shards {
		if step, ok := p.nextStep(s, paused[s.Group]); ok {
			p.Steps = append(p.Steps, step)
		}
	}
	return p.Decision
}

func newPlanner(c Cluster) *planner {
	p := &planner{Cluster: c, Decision: Decision{Moves: map[uint64]Move{}}, nodes: map[uint64]*node{}}
	for _, m := range c.Members {
		if !m.Dead && !m.Decommissioning && !m.DiskFull {
			target := p.node(m.ID)
			target.isProvisional = slices.ContainsFunc(c.Shards, m.mayHavePredecessorIn)
			p.targets = append(p.targets, target)
		}
		isReached := func(s ShardState) bool {
			return s.Leader != 0 && slices.Contains(s.Voters, m.ID) && !slices.Contains(s.Unreached, m.ID)
		}
		isDead := m.Dead && !slices.ContainsFunc(c.Shards, isReached)
		if m.Silent && !isDead {
			p.PausedBy = append(p.PausedBy, m.ID)
		}
	}
	for _, s := range c.Shards {
		for _, id := range s.Voters {
			p.node(id).load++
		}
	}
	return p
}

// mayHavePredecessorIn reports whether a previous replica of the member may be a voter of a shard. A shard is unknown if the disks of
// all its voters are missing, and those may belong to any member that has a new replica ID.
func (m Member) mayHavePredecessorIn(s ShardState) bool {
	if len(s.Voters) == 0 {
		return replicaid.JoinedAfterBootstrap(m.ID)
	}
	isPredecessor := func(id uint64) bool { return id != m.ID && replicaid.Same(id, m.ID) }
	return slices.ContainsFunc(s.Voters, isPredecessor) || slices.ContainsFunc(s.Outgoing, isPredecessor)
}

func (s ShardState) acceptsSteps() bool { return !s.Unavailable && len(s.Outgoing) == 0 }

// node returns the node of a replica ID, and creates it on first use.
func (p *planner) node(id uint64) *node {
	n := p.nodes[id]
	if n == nil {
		n = &node{id: id, zone: p.Zones[replicaid.Member(id)]}
		for _, m := range p.Members {
			if replicaid.Same(m.ID, id) {
				n.member = m
			}
		}
		p.nodes[id] = n
	}
	return n
}

// candidates returns the moves of a shard that have the most urgent reason, except those that are useless or cannot start now.
func (p *planner) candidates(s *ShardState) (list []*candidate) {
	mustReplace, mostUrgent := false, balanceCounts
	for _, from := range s.Voters {
		source, why := p.node(from).member, balanceCounts
		isObsolete := from != source.ID && from != source.Returned
		switch {
		case isObsolete, source.Dead && slices.Contains(s.Unreached, from):
			why, mustReplace = replaceLost, true
		case source.Decommissioning:
			why, mustReplace = replaceLeaving, true
		}
		for _, c := range p.replacements(s, p.node(from)) {
			c.reason = why
			if c.crowding < 0 {
				c.reason = min(why, spreadZones)
			}
			mostUrgent = min(mostUrgent, c.reason)
			if canProceed := !p.isPaused(&c) || c.hasLearner(); canProceed && !c.isUseless() {
				c.rank = p.rankOf(&c)
				list = append(list, new(c))
			}
		}
	}
	if mustReplace && mostUrgent >= spreadZones {
		p.NoTarget = append(p.NoTarget, s.Group)
	}
	return slices.DeleteFunc(list, func(c *candidate) bool { return c.reason != mostUrgent })
}

// replacements returns a candidate for each node that may replace a voter. A move may reduce zone spread only if an operator removes
// the voter's node, and every better target has failed. The result is valid until the next call.
func (p *planner) replacements(s *ShardState, from *node) []candidate {
	var others []*node // the remaining voters
	for _, id := range s.Voters {
		if id != from.id {
			others = append(others, p.node(id))
		}
	}
	inZone := func(zone string) (count int8) {
		for _, n := range others {
			if n.zone == zone {
				count++
			}
		}
		return count
	}
	list, before, crowdingMax := p.buffer[:0], inZone(from.zone), int8(0)
	if from.member.ID == 0 || from.member.Decommissioning {
		crowdingMax = math.MaxInt8
	}
	for _, to := range p.targets {
		if to == from || slices.ContainsFunc(others, func(n *node) bool { return n.member.ID == to.member.ID }) {
			continue
		}
		if to.isProvisional && to.id != from.member.ID {
			continue
		}
		c := candidate{shard: s, from: from, to: to, crowding: inZone(to.zone) - before}
		list = append(list, c)
		if !slices.Contains(s.Failed, to.id) {
			crowdingMax = min(crowdingMax, max(0, c.crowding))
		}
	}
	p.buffer = list
	return slices.DeleteFunc(list, func(c candidate) bool { return c.crowding > crowdingMax })
}

// isPaused reports whether a move must wait for a silent node. A paused move keeps its learner.
func (p *planner) isPaused(c *candidate) bool {
	if c.reason >= spreadZones {
		return len(p.PausedBy) > 0
	}
	return c.to.member.Silent
}

// rank holds the criteria of a move that do not change during a plan, the most important first. Lower values are better.
type rank [6]int8

func (p *planner) rankOf(c *candidate) rank {
	return rank{
		int8(min(c.reason, spreadZones)), // only a replacement preempts a move in progress
		prefer(!p.isPaused(c)),
		prefer(c.hasLearner()),
		prefer(c.move() == c.shard.Move),
		int8(slices.Index(c.shard.Failed, c.to.id)),
		c.crowding,
	}
}

func prefer(isBetter bool) int8 {
	if isBetter {
		return 0
	}
	return 1
}

// compare orders moves from best to worst.
func compare(a, b *candidate) int {
	switch {
	case a.rank != b.rank:
		return slices.Compare(a.rank[:], b.rank[:])
	case a.gain() != b.gain():
		return b.gain() - a.gain()
	}
	return cmp.Compare(prefer(a.from.id != a.shard.Leader), prefer(b.from.id != b.shard.Leader))
}

// nextStep returns the step that advances a shard's move, or that removes a learner without a move.
func (p *planner) nextStep(s ShardState, isPaused bool) (step Step, ok bool) {
	move, isMoving := p.Moves[s.Group]
	stray := slices.IndexFunc(s.Learners, func(id uint64) bool { return id != move.To })
	usesTarget := func(other ShardState) bool { return !other.Unavailable && slices.Contains(other.Learners, move.To) }
	step = Step{Group: s.Group, Version: s.Version}
	switch {
	case !s.acceptsSteps():
		return Step{}, false
	case stray >= 0:
		step.Remove = s.Learners[stray]
	case !isMoving || isPaused:
		return Step{}, false
	case len(s.Learners) > 0:
		step.Add, step.Remove = move.To, move.From
	case slices.ContainsFunc(p.Shards, usesTarget):
		return Step{}, false // wait until the preempted learner is removed
	default:
		step.Add = move.To
	}
	return step, true
}
