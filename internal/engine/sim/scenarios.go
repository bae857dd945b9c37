package sim

import (
	"math/rand/v2"
	"time"
)

// scenario is a combination of faults and settings that only a fixed share of the runs gets, to keep the runs varied.
type scenario struct {
	percent int
	faults  []faultKind
	set     func(*plan, *rand.Rand)
}

var scenarios = []scenario{
	// Several elections within one slow append.
	{8, []faultKind{faultWander}, func(p *plan, r *rand.Rand) {
		p.manyVoters(r)
		p.config.electionTicks, p.config.heartbeatTicks = 5, 1
		p.config.diskMax = min(p.config.diskMax, 5*time.Millisecond)
		p.gap, p.lasts = max(p.gap, time.Second), time.Second
	}},
	// Members that return two or more terms later.
	{5, []faultKind{faultOutage, faultIsolate, faultMove, faultMove}, func(p *plan, r *rand.Rand) {
		p.manyVoters(r)
		p.gap, p.lasts = 300*time.Millisecond, 4*time.Second
	}},
	// Overlapping faults: all of a run's kinds in quick succession, then a pause.
	{5, nil, func(p *plan, r *rand.Rand) { p.soon = choose[time.Duration](r, 20, 50, 200) * time.Millisecond }},
	// Members with corrupt logs that need a slow snapshot transfer during membership changes.
	{5, []faultKind{faultFlip, faultChange, faultChange, faultKill}, func(p *plan, _ *rand.Rand) {
		p.config.snapshotEntries, p.config.transferMax = 10, 5*time.Second
	}},
	// A short fault phase, which leaves operations in progress for the group to complete.
	{5, []faultKind{faultChange, faultKill}, func(p *plan, r *rand.Rand) {
		p.length = min(p.length, time.Duration(2+r.IntN(4))*time.Second)
	}},
	// Blocking snapshots that take between half an election timeout and three timeouts.
	{10, nil, func(p *plan, r *rand.Rand) {
		p.config.snapshotTime = choose[time.Duration](r, 1, 2, 6) * p.config.electionTime() / 2
	}},
	// Disks that are rolled back to an older copy.
	{10, []faultKind{faultSetBack, faultSetBack, faultMove}, func(p *plan, _ *rand.Rand) {
		p.config.replicas = max(3, p.config.replicas)
	}},
	// Faults during joint consensus.
	{10, []faultKind{faultJoint, faultJoint, faultChange}, func(p *plan, _ *rand.Rand) {
		p.config.replicas, p.config.spares = max(3, p.config.replicas), 4
	}},
	// Faults at each step of a rejoin.
	{20, []faultKind{faultLate, faultRejoin}, func(p *plan, r *rand.Rand) {
		p.config.replicas = max(3, p.config.replicas)
		if r.IntN(3) > 0 { // otherwise few rejoins finish before the faults end
			p.config.tick, p.config.electionTicks = 50*time.Millisecond, 5
			p.gap, p.lasts = max(p.gap, time.Second), min(p.lasts, time.Second)
		}
	}},
	// A majority that starts before its disks are mounted.
	{5, []faultKind{faultMajority}, func(p *plan, _ *rand.Rand) { p.config.spares = 0 }},
	// Initial members that lose their directories during bootstrap.
	{5, []faultKind{faultEarly}, func(*plan, *rand.Rand) {}},
	// False reports that a leader is down.
	{20, []faultKind{faultSuspect}, func(*plan, *rand.Rand) {}},
}

func (p *plan) manyVoters(r *rand.Rand) { p.config.replicas = 5 + r.IntN(3) }

// addScenarios selects the scenarios of a run, and appends their faults to kinds. Each scenario appends as many faults as kinds
// initially had, so its faults are as likely as all the original ones together.
func (p *plan) addScenarios(r *rand.Rand, kinds []faultKind) []faultKind {
	drawn := len(kinds)
	for _, a := range scenarios {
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
