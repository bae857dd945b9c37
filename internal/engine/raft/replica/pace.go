package replica

import "time"

// pace improves batching by delaying the leader's next entry. Only proposals are delayed, so safety is not affected.
// reads.serving does the same as the first step for ReadIndex requests.
//
// Clients usually send their next command as soon as they receive a response. If the leader built the next entry as
// soon as the previous one was durable, it would just miss those commands. The clients would split into two
// alternating sets, and each write would take two commits. So the leader waits in two steps:
//
//  1. It waits until the previous entry is applied, which suffices for callers in its own process. This step is skipped
//     if the queue holds more commands than fit into one proposal.
//  2. Remote clients return a round trip later. The leader gathers commands until as many have arrived as that entry
//     contained, for at most half a commit. A single writer never waits. Independent clients do not return, so each
//     timeout disables this step for a growing number of entries. It is also skipped for large commands, and on a busy node.
//
// The delay is short if the followers' disks are as fast as the leader's. Both steps are skipped if commit and apply take
// much longer than the local append (distant members, a slow state machine).
type pace struct {
	// awaitedIndex is the index that must be applied before the next entry is built, or 0.
	awaitedIndex uint64

	// sampled is the index of the entry whose latency is being sampled, or 0.
	sampled uint64
	// packed and durable are the monotonic times at which the sampled entry was built and became durable locally.
	// durable is 0 until then.
	packed, durable int64
	// appendLatency and applyLatency are moving averages, in nanoseconds, of the time from built to durable and from
	// durable to applied.
	appendLatency, applyLatency int64

	gather gather
}

// gather is the state of the second step of pace.
type gather struct {
	// expected is the queue length that ends the wait, or 0 if there is no wait. deadline is the monotonic time that ends it.
	expected int
	deadline int64
	// holds keeps commands queued. The caller then has a timer for deadline. If that fires early, the next event or tick
	// after deadline ends the wait.
	holds bool
	// skip is the number of entries before the next wait, and backoff its minimum after the last timeout.
	skip, backoff int64
}

const (
	// paceWeight sets the moving averages: a new measurement counts for 1/paceWeight.
	paceWeight = 8

	// gatherTimeMax limits one wait.
	gatherTimeMax = int64(5 * time.Millisecond)
	// gatherBytesMax limits the estimated size of the gathered commands. Larger ones are better written while the next arrive.
	gatherBytesMax = 64 << 10
	// gatherLateSkip is the number of entries to skip for each commit by which a wait ended late. The timers of an idle Go
	// process take at least a millisecond, which is several commits on a fast disk.
	gatherLateSkip = 16
	// gatherSkipMax limits both the backoff and the entries that are skipped for a late timer.
	gatherSkipMax = 256
)

// onPacked records that the leader has built an entry of commands.
func (p *pace) onPacked(index uint64, mono int64) {
	p.awaitedIndex = index
	if p.sampled == 0 {
		p.sampled, p.packed, p.durable = index, mono, 0
	}
}

// onDurable records that an append is durable locally.
func (p *pace) onDurable(mono int64) {
	if p.sampled != 0 && p.durable == 0 {
		p.durable = mono
	}
}

// onApplied records the new applied index.
func (p *pace) onApplied(applied uint64, mono int64) {
	if p.sampled == 0 || p.durable == 0 || applied < p.sampled {
		return
	}
	p.appendLatency += (p.durable - p.packed - p.appendLatency) / paceWeight
	p.applyLatency += (mono - p.durable - p.applyLatency) / paceWeight
	p.sampled = 0
}

// waits reports whether the next entry must be delayed, given the applied index.
func (p *pace) waits(applied uint64) bool {
	return p.awaitedIndex > applied && p.isDelayShort()
}

// isDelayShort reports whether an entry is applied soon enough after the local append to wait for it.
func (p *pace) isDelayShort() bool { return p.applyLatency <= 2*p.appendLatency }

// commitLatency returns the average time from building an entry to applying it. It is positive.
func (p *pace) commitLatency() int64 { return max(p.appendLatency+p.applyLatency, 1) }

// IsPaced reports whether the leader's next entry waits for an acknowledgement of applied entries.
func (r *Replica) IsPaced() bool { return r.pace.waits(r.members.applied.index) }

// startGathering is called when the leader's newest entry has committed, with the number of its commands.
func (r *Replica) startGathering(committed int, elapsed int64) {
	g, expected := &r.pace.gather, len(r.queue)+committed
	isTooLarge := int64(r.acks.applying)*int64(expected) > gatherBytesMax*int64(committed)
	if expected < 2 || isTooLarge || r.busy.on || !r.pace.isDelayShort() {
		return
	}

	if g.skip > 0 {
		g.skip--
		return
	}
	g.expected, g.deadline = expected, elapsed+min(r.pace.commitLatency()/2, gatherTimeMax)
}

// IsGathering reports whether the leader expects clients to return. If so, call Gather before HasReady.
func (r *Replica) IsGathering() bool { return r.pace.gather.expected != 0 }

// Gather holds or releases the queued commands while IsGathering is true. If the result is positive, the caller must also
// call it after that time.
func (r *Replica) Gather(elapsed int64) time.Duration {
	switch g := &r.pace.gather; {
	case elapsed >= g.deadline:
		if g.holds { // otherwise no command was delayed
			g.backoff = min(4*g.backoff+1, gatherSkipMax)
			g.skip = g.backoff + min(gatherLateSkip*(elapsed-g.deadline)/r.pace.commitLatency(), gatherSkipMax)
		}
		g.expected, g.holds = 0, false
	case len(r.queue) >= g.expected:
		g.expected, g.holds, g.backoff = 0, false, g.backoff/2
	case len(r.queue) > 0 && !g.holds:
		g.holds = true
		return time.Duration(g.deadline - elapsed)
	}
	return 0
}
