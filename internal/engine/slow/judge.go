// Package slow decides whether a node is slow, and which leaderships it hands over for that reason. It has no clock: the node
// calls [Judge.Step] once a period with what it has measured and what its peers report.
//
// Slow is relative. A node is slow if a majority of the voters of one of its groups waits far less for disk, processor and network
// than it does. Without such a majority every commit needs a slow member, under any leader. So equally slow members are not slow, and a
// peer that reports nothing is never better off.
//
// A node cannot tell a bad machine from load that comes with the leadership, except by handing over. Three rules keep the
// leadership from circling:
//
//   - A node that was slow avoids leading for a while. If it has handed over, it does not count for the majority that a hand-over needs.
//   - After a hand-over that time begins only when no leader is slow any more. So if the next leader is slow too, it stays.
//   - The time grows with each hand-over, for load that comes and goes.
//
// A [Link] measures the network, and [Silence] tells followers when a leader has missed its heartbeats.
package slow

import (
	"cmp"
	"slices"
	"time"
)

// A peer is clearly better off if this node's delay exceeds factor times the peer's, plus margin. A node that is slow
// stays so down to half of that.
const (
	factor = 4
	margin = 20 * time.Millisecond
)

// Times, in periods.
const (
	avoidFirst = 60           // a node avoids leading for so long after it was slow
	avoidMax   = 64 * 60      // each further hand-over makes it eight times as long, up to this
	forget     = 24 * 60 * 60 // after so long without being slow it is avoidFirst again
	// keep is how long a slow node keeps a leadership that it could not hand over, because commands wait during each attempt,
	// or that it got while it avoided leading, because an operator may have asked for that.
	keep = 60
)

// MovesMax bounds the leaderships that a node hands over in one period.
const MovesMax = 256

// Group is what a node knows of one of its groups.
type Group struct {
	ID, Leader uint64
	Voters     []uint64
}

// Input is what a node knows at the end of a period.
type Input struct {
	Self   uint64
	Sample Sample
	Peers  map[uint64]Report // of the live peers that report
	Groups func() []Group    // not called while all is well
	Began  []uint64          // the groups whose hand-over has begun since the last step
	Full   bool              // the disk has no room, so this node must get no leadership
	// Outvoted is set if a quorum contradicts one of the replicas. It has the same effect as Full.
	Outvoted bool
	// SteppedDown is set if the node has given up a leadership because it could not replicate. That counts as a hand-over.
	SteppedDown bool
}

// Verdict is the result of a step.
type Verdict struct {
	Report *Report // for the peers; nil until there are enough samples
	Slow   bool
	// The following are set only if Slow is.
	Own, Others Delays   // Others are those of the worst peer that is clearly better off
	Leads       bool     // it leads a group in which a majority is clearly better off
	Stays       bool     // it cannot hand such a group over, because too many of the others avoid leading
	Moves       []uint64 // the groups to hand over now
	Heirs       []uint64 // the peers that may get them, sorted
}

// Judge holds the history of one node. The zero value is that of a node that has just started.
type Judge struct {
	now     int64 // in periods
	samples samples
	slow    bool

	avoidUntil int64
	avoidFor   int64            // after the latest hand-over; 0 = there was none
	handed     bool             // it has handed over since it began to avoid leading
	keepUntil  map[uint64]int64 // by group
	// isEarly is set if the node avoids leading after a transfer of RecordLongSync, which was in the period earlyAt.
	isEarly bool
	earlyAt int64
}

// Step ends a period.
func (j *Judge) Step(in Input) (v Verdict) {
	j.now++
	j.samples = j.samples.add(in.Sample)
	own := j.samples.usual()
	better := j.better(own, in.Peers)
	var groups []Group
	if len(better) > 0 || j.avoids() {
		groups = in.Groups()
	}
	j.slow = slices.ContainsFunc(groups, func(g Group) bool { return isMajority(g, better) })
	j.updateKept(&in, groups)
	j.updateAvoidance(&in, groups)
	if j.slow {
		v = j.plan(&in, groups, better)
		v.Own = own
	}
	if len(j.samples) >= samplesBad || j.avoids() {
		v.Report = &Report{Delays: j.samples.bad(), Slow: j.slow, Avoids: j.avoids() || in.Full || in.Outvoted}
		v.Report.Fallback = j.avoids() && !j.handed && !j.isEarly && !in.Full && !in.Outvoted
	}
	return v
}

// better returns the peers that are clearly better off than this node.
func (j *Judge) better(own Delays, peers map[uint64]Report) (ids []uint64) {
	for id, peer := range peers {
		limit := factor*(cmp.Or(peer.Sync, own.Sync)+peer.Late) + margin // an idle disk may be as slow as this one
		if j.slow {
			limit /= 2
		}
		if own.Sync+own.Late+own.Link > limit {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

func (j *Judge) avoids() bool { return j.now < j.avoidUntil }

// updateKept notes which leaderships are not to be handed over yet.
func (j *Judge) updateKept(in *Input, groups []Group) {
	if !j.avoids() {
		j.keepUntil = nil
		return
	}
	until := make(map[uint64]int64, len(groups))
	for _, g := range groups {
		until[g.ID] = j.keepUntil[g.ID]
		if g.Leader != in.Self {
			until[g.ID] = j.now + keep
		}
	}
	for _, id := range in.Began {
		until[id] = j.now + keep
	}
	j.keepUntil = until
}

// updateAvoidance decides until when this node avoids leading.
func (j *Judge) updateAvoidance(in *Input, groups []Group) {
	if !j.avoids() {
		j.handed, j.isEarly = false, false
	}
	if j.now-j.avoidUntil > forget {
		j.avoidFor = 0
	}
	isConfirmed := j.isEarly && j.slow
	if hasTransferred := len(in.Began) > 0 || in.SteppedDown || isConfirmed; hasTransferred && !j.handed {
		j.handed, j.avoidFor = true, min(max(avoidFirst, 8*j.avoidFor), avoidMax)
	}
	hasSlowLeader := func(g Group) bool { return in.Peers[g.Leader].Slow }
	switch {
	case j.handed && (j.slow || in.SteppedDown || slices.ContainsFunc(groups, hasSlowLeader)):
		j.avoidUntil = j.now + j.avoidFor
	case j.slow:
		j.avoidUntil = j.now + avoidFirst
	}
}

// plan returns the verdict for a node that is slow.
func (j *Judge) plan(in *Input, groups []Group, better []uint64) Verdict {
	v := Verdict{Slow: true}
	for _, id := range better {
		peer := in.Peers[id]
		v.Others = Delays{Sync: max(v.Others.Sync, peer.Sync), Late: max(v.Others.Late, peer.Late)}
		if peer.MaySucceed() {
			v.Heirs = append(v.Heirs, id)
		}
	}
	for _, g := range groups {
		if g.Leader != in.Self || !isMajority(g, better) {
			continue
		}
		v.Leads = true
		if !isMajority(g, v.Heirs) {
			v.Stays = true
		} else if j.now >= j.keepUntil[g.ID] && len(v.Moves) < MovesMax {
			v.Moves = append(v.Moves, g.ID)
		}
	}
	return v
}

// isMajority reports whether ids include a majority of the voters. The outgoing voters of a joint configuration are ignored: a
// wrong answer only costs speed.
func isMajority(g Group, ids []uint64) bool {
	n := 0
	for _, id := range g.Voters {
		if slices.Contains(ids, id) {
			n++
		}
	}
	return n > len(g.Voters)/2
}
