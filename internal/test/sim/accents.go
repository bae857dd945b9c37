package sim

import (
	"math/rand/v2"
	"time"
)

// accent is a scenario that only a fixed share of the runs gets, because having it in all runs would
// make them less varied.
type accent struct {
	percent int // of the runs
	faults  []faultKind
	set     func(*plan, *rand.Rand)
}

var accents = []accent{
	// Several elections within one slow append.
	{8, []faultKind{faultWander}, func(p *plan, r *rand.Rand) {
		p.manyVoters(r)
		p.config.electionTicks, p.config.heartbeatTicks = 5, 1
		p.config.diskMax = min(p.config.diskMax, 5*time.Millisecond)
		p.gap, p.lasts = max(p.gap, time.Second), time.Second
	}},
	// Members that come back two or more terms later.
	{5, []faultKind{faultOutage, faultIsolate, faultMove, faultMove}, func(p *plan, r *rand.Rand) {
		p.manyVoters(r)
		p.gap, p.lasts = 300*time.Millisecond, 4*time.Second
	}},
	// Faults that overlap: all of a run's kinds in quick succession, then a pause.
	{5, nil, func(p *plan, r *rand.Rand) { p.soon = choose[time.Duration](r, 20, 50, 200) * time.Millisecond }},
	// Members with damaged logs that need a snapshot which takes long, while members change.
	{5, []faultKind{faultFlip, faultChange, faultChange, faultKill}, func(p *plan, _ *rand.Rand) {
		p.config.snapshotEntries, p.config.transferMax = 10, 5*time.Second
	}},
	// Faults that end early: the group must finish what is half done.
	{5, []faultKind{faultChange, faultKill}, func(p *plan, r *rand.Rand) {
		p.length = min(p.length, time.Duration(2+r.IntN(4))*time.Second)
	}},
	// State machines that cannot be frozen, and take from half an election timeout to three timeouts to
	// write a snapshot.
	{10, nil, func(p *plan, r *rand.Rand) {
		p.config.snapshotTime = choose[time.Duration](r, 1, 2, 6) * p.config.electionTime() / 2
	}},
	// Disks that are rolled back to an older copy.
	{10, []faultKind{faultSetBack, faultSetBack, faultMove}, func(p *plan, _ *rand.Rand) {
		p.config.replicas = max(3, p.config.replicas)
	}},
	// Changes of members that are half done when something else happens.
	{10, []faultKind{faultJoint, faultJoint, faultChange}, func(p *plan, _ *rand.Rand) {
		p.config.replicas, p.config.spares = max(3, p.config.replicas), 4
	}},
	// Members that rejoin with a new replica, and suffer a fault at some step of that.
	{20, []faultKind{faultLate, faultRejoin}, func(p *plan, r *rand.Rand) {
		p.config.replicas = max(3, p.config.replicas)
		if r.IntN(3) > 0 { // otherwise few rejoin before the faults end
			p.config.tick, p.config.electionTicks = 50*time.Millisecond, 5
			p.gap, p.lasts = max(p.gap, time.Second), min(p.lasts, time.Second)
		}
	}},
	// A majority that starts before its disks are mounted.
	{5, []faultKind{faultMajority}, func(p *plan, _ *rand.Rand) { p.config.spares = 0 }},
	// First members that lose their directories while the cluster begins.
	{5, []faultKind{faultEarly}, func(*plan, *rand.Rand) {}},
	// Wrong hints that a leader has died.
	{20, []faultKind{faultSuspect}, func(*plan, *rand.Rand) {}},
}

func (p *plan) manyVoters(r *rand.Rand) { p.config.replicas = 5 + r.IntN(3) }

// accentuate draws the accents of a run and adds their kinds of faults to kinds. Each accent adds as
// many as were drawn before, so its faults are as likely as all of those together.
func (p *plan) accentuate(r *rand.Rand, kinds []faultKind) []faultKind {
	drawn := len(kinds)
	for _, a := range accents {
		if r.IntN(100) >= a.percent {
			continue
		}
		a.set(p, r)
		for i := 0; i < drawn && len(a.faults) > 0; i++ {
			kinds = append(kinds, a.faults[i%len(a.faults)])
		}
	}
	return kinds
}
