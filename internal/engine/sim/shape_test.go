package sim

import "time"

// shape overrides what a seed draws, for the runs that are meant to catch a mutant: it sets the faults
// that the mutant needs to do harm, and a cluster in which it soon does. Everything else is drawn, and
// the invariants are the same. At least one seed in twenty should catch the mutant, so that it is still
// caught when a change shifts the draws.
type shape struct {
	faults []faultKind   // each as often as the others; nil = drawn
	set    []func(*plan) // in order, before the faults are drawn
	// isSharded selects the runs of TestShardSeeds; the other fields are then unused.
	isSharded bool
}

var sharded = shape{isSharded: true}

func under(faults ...faultKind) shape { return shape{faults: faults} }

func (s shape) with(set ...func(*plan)) shape {
	s.set = set
	return s
}

func (s shape) draw(seed uint64) plan {
	if s.isSharded {
		return drawShardPlan(seed)
	}
	return drawPlanWith(seed, 20*time.Second, s.set, s.faults)
}

// pace says how fast faults come and how long they last, both on average and in milliseconds.
func pace(gap, lasts time.Duration) func(*plan) {
	return func(p *plan) { p.gap, p.lasts = gap*time.Millisecond, lasts*time.Millisecond }
}

func cluster(replicas, spares, groups int) func(*plan) {
	return func(p *plan) {
		c := &p.config
		c.replicas, c.spares, c.groups = replicas, spares, groups
	}
}

// rejoining sets a cluster of that many members and groups in which a new replica rejoins quickly, and little
// else happens.
func rejoining(replicas, groups int) func(*plan) {
	return func(p *plan) {
		for _, set := range []func(*plan){cluster(replicas, 0, groups), shortElections, fastDisks, load(1, 0, 200), pace(2000, 500)} {
			set(p)
		}
	}
}

// onDisk has the state machines keep their state on disk.
func onDisk(p *plan) { p.config.durable = true }

// load says how many clients there are, which part of their operations are reads, and for how many
// milliseconds they pause on average. No client asks for a lease.
func load(clients, readPercent int, think time.Duration) func(*plan) {
	return func(p *plan) {
		c := &p.config
		c.leases, c.clients, c.readPercent, c.think = false, clients, readPercent, think*time.Millisecond
	}
}

// leased is load with leases.
func leased(clients int, think time.Duration) func(*plan) {
	return func(p *plan) {
		load(clients, 50, think)(p)
		p.config.leases = true
	}
}

// bursts has the faults come in the order in which they are named, each about so many milliseconds
// after the one before; the gap of the pace is after the last one.
func bursts(soon time.Duration) func(*plan) {
	return func(p *plan) { p.soon = soon * time.Millisecond }
}

// elections says how long a tick is, in milliseconds, and how many make an election timeout.
func elections(tick time.Duration, ticks int) func(*plan) {
	return func(p *plan) { p.config.tick, p.config.electionTicks = tick*time.Millisecond, ticks }
}

func shortElections(p *plan) { elections(50, 5)(p) }

func silenceHints(p *plan) { p.config.detectsDown = true }

// smallSnapshots has snapshots taken, and logs truncated, often.
func smallSnapshots(p *plan) { p.config.snapshotEntries = 10 }

// slowDisks has a sync take least to most milliseconds, and each write take all waiting Readys.
func slowDisks(least, most time.Duration) func(*plan) {
	return func(p *plan) {
		c := &p.config
		c.diskMin, c.diskMax = least*time.Millisecond, most*time.Millisecond
		c.readyQuota, c.readiesAtOnce = 64, 512
	}
}

func fastDisks(p *plan) {
	p.config.diskMax, p.config.applyMax = 2*time.Millisecond, time.Millisecond
}

// lateFrames has some frames take so long that others overtake them.
func lateFrames(p *plan) {
	c := &p.config
	c.streams, c.slowPercent, c.delaySpread = false, 15, 20*time.Millisecond
}

// lossy has many frames get lost.
func lossy(p *plan) { p.config.losses = 200 }

// patient gives clients long deadlines, with many small entries in flight.
func patient(p *plan) {
	c := &p.config
	c.entryBytes, c.inflightBytes, c.inflightCommands, c.losses = 32, 4096, 64, 0
	c.deadlineMin, c.deadlineSpread = 3*time.Second, time.Second
}

// slowHeartbeats leaves as much time between two heartbeats as the election timeout allows.
func slowHeartbeats(p *plan) { p.config.electionTicks, p.config.heartbeatTicks = 5, 2 }

func smallSegments(p *plan) { p.config.segmentBytes = 4 << 10 }

// atOnce has the next release write what the present one cannot read.
func atOnce(p *plan) { p.config.rollout = writeAtOnce }

// smallEntries gives each command an entry of its own, with several in flight.
func smallEntries(p *plan) {
	c := &p.config
	c.entryBytes, c.inflightBytes, c.inflightCommands = 32, 4096, 64
}

// snapshotsOfAll has a snapshot taken after each entry, so that a restart finds nothing to apply.
func snapshotsOfAll(p *plan) { p.config.snapshotEntries = 1 }

// longTransfers has snapshots take long on their way to another node.
func longTransfers(p *plan) { p.config.transferMax = 5 * time.Second }

// busy makes a node count as busy as soon as one group writes.
func busy(p *plan) { p.config.busy = true }

func noCache(p *plan) { p.config.cacheBytes = 0 }

// quiet has groups that quiesce, because clients are idle for long.
func quiet(p *plan) {
	p.config.quiesces = true
	load(1, 50, 2*time.Second)(p)
}

// slowSnapshots has state machines that write snapshots for so many milliseconds, during which nothing is applied.
func slowSnapshots(lasts time.Duration) func(*plan) {
	return func(p *plan) { p.config.snapshotTime = lasts * time.Millisecond }
}

// upgraded starts with the directories of an earlier release.
func upgraded(p *plan) { p.config.upgraded = true }
