package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"
)

// plan is everything about a run that is decided before it starts.
type plan struct {
	subject *Subject // a user's state machine that is tested along with the built-in one; nil = none
	config  config
	length  time.Duration // of the safety phase
	// The time between two faults is 0 to 2*gap, and a fault lasts 0 to 2*lasts.
	gap, lasts time.Duration
	// If soon is not 0, faults come in bursts: one of each kind in order, 0 to 2*soon apart. gap then
	// separates the bursts.
	soon   time.Duration
	faults []fault
	// epilogue, unless nil, continues a run after its cluster has converged.
	epilogue func(*world)
}

// fault is one entry of a plan's list of faults, which a failure report minimizes.
type fault struct {
	at     time.Duration
	kind   faultKind
	node   uint64 // 0 = as the kind says
	lasts  time.Duration
	number uint64 // seeds the random details of the fault
}

func (f fault) String() string {
	return fmt.Sprintf("%8.3fs %s node %d for %v (%#x)", f.at.Seconds(), f.kind, f.node, f.lasts,
		f.number)
}

type faultKind int

const (
	faultKill      faultKind = iota // kill -9, and a start after a while
	faultStop                       // an orderly stop, during which the machine may lose power
	faultTransfer                   // a node hands its leaderships over
	faultPower                      // a power cut of one machine
	faultCrashSome                  // of several at once
	faultCrashAll                   // of all at once
	faultOutage                     // a node is down so long that the others have truncated the entries it needs
	faultRecovery                   // a power cut, and another one while the node starts
	faultAgain                      // a power cut, and deaths within the first appends after it
	faultPause                      // nothing runs, and the monotonic clock may stand still too
	faultRate                       // a clock runs at another rate
	faultJump                       // a clock jumps
	faultStall                      // a disk answers nothing
	faultFull                       // a disk has no room
	faultIO                         // a write or a sync fails
	faultRead                       // a read fails, or returns something else
	faultLie                        // a sync fails once, and its pages count as clean
	faultFlip                       // a bit of the log is flipped while the node is down
	faultWipe                       // the directory of a node that is down is emptied, or its log alone
	faultForeign                    // the disk of another cluster's node is put in
	faultRot                        // the newest snapshot is damaged while the node is down
	faultIsolate                    // one node is cut off
	faultSplit                      // two halves
	faultOneWay                     // one node hears nothing, or is not heard
	faultPartial                    // some links are cut, some in one direction
	faultClog                       // links hold everything back, then deliver it at once
	faultChange                     // the operator asks for a change of the members
	faultMove                       // the operator asks for a transfer of a leadership
	faultUpgrade                    // a node starts again with the next release
	faultWander                     // a node keeps changing sides of a partition, and its disk is slow
	faultSetBack                    // the disk of a node is rolled back to an older copy
	faultJoint                      // something happens while a change of members is half done
	faultLate                       // a directory is unmounted, and returns at some step of the next replica's rejoining
	faultRejoin                     // a directory is lost, and the next replica or a leader dies at some step of rejoining
	faultEarly                      // first members lose their directories while the cluster begins
	faultMajority                   // the directories of a majority are unmounted for a while
	faultResize                     // a node of a sharded cluster is added or decommissioned
	faultRival                      // a second planner sends steps
	faultStaleMap                   // a node receives no gossip
	faultSuspect                    // nodes get a wrong hint that a process has died
	faultOutvote                    // a quorum contradicts the replicas of node 1, until it restarts
	faultKinds
)

func (k faultKind) String() string {
	return [...]string{"kill", "stop", "transfer", "power", "crash some", "crash all", "outage",
		"crash in recovery", "again", "pause", "rate", "jump", "stall", "full", "io", "read", "lie", "flip",
		"wipe", "foreign disk", "rot", "isolate", "split", "one way", "partial", "clog", "change",
		"move", "upgrade", "wander", "set back",
		"joint", "late disk", "rejoin", "early", "late majority", "resize", "rival", "stale map", "suspect", "outvote"}[k]
}

// drawPlan draws a plan. Each run has a random subset of the kinds of faults, and its own pace. If kinds
// are given, the run has only those, and three nodes, so that each fault matters most.
func drawPlan(seed uint64, length time.Duration, only ...faultKind) plan {
	return drawPlanWith(seed, length, nil, only)
}

// drawPlanWith is drawPlan with functions that change the plan before the faults are drawn.
func drawPlanWith(seed uint64, length time.Duration, set []func(*plan), only []faultKind) plan {
	r := newSources(seed).plan
	p := plan{config: drawConfig(r), length: length}
	if only != nil {
		p.config.replicas = 3
	}
	var kinds []faultKind
	for k := range faultWander { // this kind and the later ones come only with scenarios
		if r.IntN(100) < 40 {
			kinds = append(kinds, k)
		}
	}
	if only != nil {
		kinds = only
	}
	if !slices.Contains(kinds, faultChange) {
		p.config.spares = 0
	}
	if !slices.Contains(kinds, faultUpgrade) {
		p.config.rollout = noRollout
	}
	if len(kinds) == 0 {
		return p
	}
	p.gap = choose[time.Duration](r, 300, 1000, 3000) * time.Millisecond
	p.lasts = choose[time.Duration](r, 200, 1000, 4000) * time.Millisecond
	for _, change := range set {
		change(&p)
	}
	if set == nil && only == nil {
		kinds = p.addScenarios(newSources(seed).scenario, kinds)
	}
	// Not drawn, so that a seed has the same faults with it and without.
	p.config.fewWrong = p.config.spares == 0 && p.config.quiesces != p.config.registers
	p.config.durable = p.config.durable || set == nil && seed%3 == 0
	p.config.busy = p.config.busy || set == nil && seed%4 < 2
	p.config.watched = set == nil && seed%2 == 0
	p.config.detectsDown = p.config.detectsDown || set == nil && seed%7 < 4
	p.config.upgraded = p.config.upgraded || set == nil && seed%5 == 0
	p.drawFaults(r, kinds)
	return p
}

func (p *plan) drawFaults(r *rand.Rand, kinds []faultKind) {
	for at := time.Second; at < p.length; {
		f := fault{at: at, kind: kinds[r.IntN(len(kinds))], number: r.Uint64(),
			node:  uint64(1 + r.IntN(p.config.replicas+p.config.spares)),
			lasts: time.Duration(r.Int64N(int64(2*p.lasts)) + 1)}
		gap := p.gap
		if turn := len(p.faults) % len(kinds); p.soon != 0 {
			f.kind = kinds[turn]
			if turn < len(kinds)-1 {
				gap = p.soon
			}
		}
		if f.kind == faultOutage {
			f.lasts += 5 * time.Second
		}
		if f.kind == faultEarly {
			f.at = p.early(r)
		}
		p.faults = append(p.faults, f)
		at += time.Duration(r.Int64N(int64(2 * gap)))
	}
}

// early draws a time before the first election, usually one at which the initial members still ask each
// other.
func (p *plan) early(r *rand.Rand) time.Duration {
	return time.Duration(r.Int64N(int64(choose(r, 100*time.Millisecond, 3*p.config.electionTime()))))
}

// inject begins a fault.
func (w *world) inject(f fault) {
	w.trace.note("fault", f.node, 0, uint64(f.kind), f.number)
	w.trace.say("fault %v", f)
	w.stats.faults[f.kind]++
	r := rand.New(rand.NewPCG(f.number, 1))
	h := w.host(f.node)
	switch f.kind {
	case faultTransfer:
		h.handOver()
	case faultChange:
		w.operate(r)
	case faultResize:
		w.resize(f, h, r)
	case faultRival:
		w.runRivalPlanner(choose(r, w.shards()...), h.replicaID, f.lasts+w.plan.config.electionTime(), r)
	case faultStaleMap:
		h.dropGossip(2 * f.lasts)
	case faultSuspect:
		w.suspect(f, r)
	case faultOutvote:
		w.setOutvoted(true)
	case faultMove:
		w.move(f, r)
	case faultWander:
		w.flapPartition(f, r)
	case faultSetBack:
		w.injectRollback(f, h, r)
	case faultJoint:
		w.injectJointFault(f, r)
	case faultLate:
		h.unmount(f, r)
	case faultMajority:
		w.unmountMajority(f, r)
	case faultEarly:
		h.wipeDuringBootstrap(f, r)
	case faultRejoin:
		h.injectRejoinFault(f, r)
	case faultUpgrade:
		h.injectUpgrade(f.lasts, r)
	case faultStop:
		if r.IntN(4) == 0 {
			h.crashStart = 1 + r.IntN(6)
		}
		h.stop()
		h.start(f.lasts)
	case faultKill, faultPower, faultOutage, faultCrashSome, faultCrashAll, faultRecovery,
		faultAgain, faultFlip, faultWipe, faultForeign, faultRot:
		w.injectCrash(f, h, r)
	case faultPause, faultRate, faultJump:
		w.injectClock(f, h, r)
	case faultStall, faultFull, faultIO, faultRead, faultLie:
		w.injectDisk(f, h, r)
	default:
		w.injectLinks(f, r)
	}
}

func (w *world) injectCrash(f fault, h *host, r *rand.Rand) {
	hosts := []*host{h}
	switch f.kind {
	case faultCrashAll:
		hosts = w.hosts
	case faultCrashSome:
		hosts = nil
		for _, i := range r.Perm(len(w.hosts))[:1+r.IntN(len(w.hosts))] {
			hosts = append(hosts, w.hosts[i])
		}
	}
	for _, h := range hosts {
		h.crash(f.kind != faultKill && (f.kind != faultCrashSome || r.IntN(2) == 0))
		away := time.Duration(r.Int64N(int64(100 * time.Millisecond)))
		if f.kind != faultKill || r.IntN(2) == 0 { // otherwise a supervisor restarts it at once
			away += f.lasts
		}
		h.start(away)
	}
	switch f.kind {
	case faultRecovery:
		h.crashStart = 1 + r.IntN(25)
	case faultAgain:
		h.dieAgain(r, 1+r.IntN(4))
	case faultFlip:
		h.flip(r)
	case faultRot:
		h.rot(r)
	case faultWipe:
		h.wipe(r)
	case faultForeign:
		h.swapDisk()
	}
}

func (w *world) injectClock(f fault, h *host, r *rand.Rand) {
	switch f.kind {
	case faultPause:
		h.pause(f.lasts, r.IntN(2) == 0)
	case faultRate:
		w.wrongRate = true
		rate := []float64{0.5, 0.8, 0.99, 1.01, 1.25, 2}[r.IntN(6)]
		if w.plan.config.leases {
			rate = min(max(rate, 0.96), 1.04)
		}
		h.setClock(rate, 0)
		w.after(f.lasts, func() { h.setClock(1, 0) })
	case faultJump:
		if !h.mayJump() {
			return
		}
		h.setClock(h.rate, time.Duration(r.Int64N(int64(20*time.Second)))-10*time.Second)
	}
}
