package placement

import (
	"cmp"
	"math"
	"slices"

	"github.com/connectraft/connect/internal/raft/replicaid"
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
}

// ShardState is what the planner knows about a shard.
type ShardState struct {
	Shard
	// Unavailable is true if the shard has had no leader for longer than an election takes.
	Unavailable bool
	// Unreached lists the voters that the shard's leader has not reached for Config.DeadAfter.
	Unreached []uint64
	// Move is the shard's move in the previous plan, if any. Its latest step may not be visible in Shard yet.
	Move Move
	// Stalled is true if the shard's learner has made no progress for Config.DeadAfter.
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
type reason int

const (
	replaceLost    reason = iota // the voter's node is dead or removed, or has a new replica ID
	replaceLeaving               // the voter's node is decommissioning
	spreadZones
	balanceCounts
)

// candidate is a possible move.
type candidate struct {
	Move
	shard  *ShardState
	reason reason
	// crowding is the change in the number of pairs of voters that share a zone. A positive value reduces zone spread.
	crowding int
}

func (c candidate) hasLearner() bool { return slices.Contains(c.shard.Learners, c.To) }

// planner holds the state of one call of Plan.
type planner struct {
	Cluster
	Decision
	members map[uint64]Member // by member ID
	// load counts the voters of each replica ID, as if the chosen moves were complete.
	load map[uint64]int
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
	var candidates []candidate
	for i := range c.Shards {
		if s := &c.Shards[i]; s.acceptsSteps() && !s.Stalled {
			candidates = append(candidates, p.candidates(s)...)
		}
	}
	paused := map[uint64]bool{}
	for {
		candidates = slices.DeleteFunc(candidates, p.isUseless)
		if len(candidates) == 0 {
			break
		}
		best := slices.MinFunc(candidates, p.compare)
		p.Moves[best.shard.Group], paused[best.shard.Group] = best.Move, p.isPaused(best)
		p.load[best.From]--
		p.load[best.To]++
		candidates = slices.DeleteFunc(candidates, func(c candidate) bool { return c.shard == best.shard || c.To == best.To })
	}
	for _, s := range c.Shards {
		if step, ok := p.nextStep(s, paused[s.Group]); ok {
			p.Steps = append(p.Steps, step)
		}
	}
	return p.Decision
}

func newPlanner(c Cluster) *planner {
	p := &planner{Cluster: c, Decision: Decision{Moves: map[uint64]Move{}}, members: map[uint64]Member{}, load: map[uint64]int{}}
	for _, m := range c.Members {
		p.members[replicaid.Member(m.ID)] = m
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
			p.load[id]++
		}
	}
	return p
}

func (s ShardState) acceptsSteps() bool { return !s.Unavailable && len(s.Outgoing) == 0 }

// member returns the node of a replica, or the zero value if the node was removed. Its ID differs if the replica is obsolete.
func (p *planner) member(replica uint64) Member { return p.members[replicaid.Member(replica)] }

// candidates returns the possible moves of a shard that have the most urgent reason.
func (p *planner) candidates(s *ShardState) (list []candidate) {
	mustReplace, mostUrgent := false, balanceCounts
	for _, from := range s.Voters {
		source, why := p.member(from), balanceCounts
		switch {
		case source.ID != from, source.Dead && slices.Contains(s.Unreached, from):
			why, mustReplace = replaceLost, true
		case source.Decommissioning:
			why, mustReplace = replaceLeaving, true
		}
		for _, c := range p.replacements(s, from) {
			c.reason = why
			if c.crowding < 0 {
				c.reason = min(why, spreadZones)
			}
			list, mostUrgent = append(list, c), min(mostUrgent, c.reason)
		}
	}
	if mustReplace && mostUrgent >= spreadZones {
		p.NoTarget = append(p.NoTarget, s.Group)
	}
	return slices.DeleteFunc(list, func(c candidate) bool { return c.reason != mostUrgent })
}

// replacements returns a candidate for each node that may replace a voter. A move may reduce zone spread only if an operator removes
// the voter's node, and every better target has failed.
func (p *planner) replacements(s *ShardState, from uint64) (list []candidate) {
	zone := func(id uint64) string { return p.Zones[replicaid.Member(id)] }
	var others []uint64 // the member IDs of the remaining voters
	inZone := map[string]int{}
	for _, id := range s.Voters {
		if id != from {
			others = append(others, replicaid.Member(id))
			inZone[zone(id)]++
		}
	}
	crowdingMax := 0
	if source := p.member(from); source.ID == 0 || source.Decommissioning {
		crowdingMax = math.MaxInt
	}
	for _, m := range p.Members {
		if m.Dead || m.Decommissioning || m.DiskFull || m.ID == from || slices.Contains(others, replicaid.Member(m.ID)) {
			continue
		}
		c := candidate{Move: Move{from, m.ID}, shard: s, crowding: inZone[zone(m.ID)] - inZone[zone(from)]}
		list = append(list, c)
		if !slices.Contains(s.Failed, m.ID) {
			crowdingMax = min(crowdingMax, max(0, c.crowding))
		}
	}
	return slices.DeleteFunc(list, func(c candidate) bool { return c.crowding > crowdingMax })
}

// isPaused reports whether a move must wait for a silent node. A paused move keeps its learner.
func (p *planner) isPaused(c candidate) bool {
	if c.reason >= spreadZones {
		return len(p.PausedBy) > 0
	}
	return p.member(c.To).Silent
}

// isUseless reports whether a move would not improve the placement, or cannot start now.
func (p *planner) isUseless(c candidate) bool {
	if c.reason == balanceCounts && p.gain(c) < 2 {
		return true
	}
	return p.isPaused(c) && !c.hasLearner()
}

func (p *planner) gain(c candidate) int { return p.load[c.From] - p.load[c.To] }

// compare orders moves from best to worst.
func (p *planner) compare(a, b candidate) int {
	prefer := func(has func(candidate) bool) int {
		switch {
		case has(a) == has(b):
			return 0
		case has(a):
			return -1
		}
		return 1
	}
	return cmp.Or(
		cmp.Compare(min(a.reason, spreadZones), min(b.reason, spreadZones)), // only a replacement preempts a move in progress
		prefer(func(c candidate) bool { return !p.isPaused(c) }),
		prefer(candidate.hasLearner),
		prefer(func(c candidate) bool { return c.Move == c.shard.Move }),
		slices.Index(a.shard.Failed, a.To)-slices.Index(b.shard.Failed, b.To),
		a.crowding-b.crowding,
		p.gain(b)-p.gain(a),
		prefer(func(c candidate) bool { return c.From != c.shard.Leader }),
	)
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
