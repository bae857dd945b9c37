package sim

import (
	"flag"
	"fmt"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/engine/cluster/placement"
	"github.com/connectraft/connect/internal/test/fulltest"
)

var shardSeeds = flag.Int("sim.shardseeds", 20, "how many seeds TestShardSeeds runs")

// drawShardPlan draws a short run of a sharded cluster under light load, so that most of its time goes into moves.
func drawShardPlan(seed uint64) plan {
	r := newSources(seed).plan
	p := plan{config: drawConfig(r), length: 9 * time.Second}
	c := &p.config
	c.shards = placement.Config{Count: choose(r, 1, 2, 2, 3), Replicas: choose(r, 3, 3, 3, 3, 3, 3, 3, 5),
		DeadAfter: choose[time.Duration](r, 2, 3) * time.Second, Keys: map[string]string{"put": "0"}, Zones: map[uint64]string{}}
	cluster(c.shards.Replicas+choose(r, 0, 1, 1, 1, 2), choose(r, 0, 0, 1), 1+c.shards.Count)(&p)
	if c.replicas == c.shards.Replicas {
		c.spares++
	}
	zones := choose(r, 1, 1, 2, 3)
	for i := range c.replicas + c.spares {
		c.shards.Zones[uint64(i+1)] = fmt.Sprint("zone", r.IntN(zones))
	}
	elections(100, 5)(&p)
	load(2, 30, choose[time.Duration](r, 100, 300))(&p)
	pace(choose[time.Duration](r, 300, 600), choose[time.Duration](r, 300, 1000))(&p)
	c.rollout, c.replaceAfter, c.losses = noRollout, 200*time.Millisecond, min(c.losses, 20)
	c.durable, c.busy, c.leases, c.crashesInEviction = r.IntN(3) == 0, r.IntN(4) == 0, r.IntN(16) == 0, r.IntN(2) == 0
	if r.IntN(12) == 0 {
		// A learner makes no progress while the voters take turns to write blocking snapshots, so DeadAfter must allow for that.
		c.snapshotTime, c.shards.DeadAfter = 300*time.Millisecond, 8*time.Second
	}

	kinds := []faultKind{faultResize, faultResize, faultRival, faultRival, faultStaleMap}
	for range r.IntN(6) {
		kinds = append(kinds, choose(r, faultKill, faultStop, faultTransfer, faultPower, faultCrashSome, faultCrashAll, faultOutage, faultAgain,
			faultPause, faultStall, faultFull, faultIO, faultFlip, faultRot, faultWipe, faultWipe, faultLate,
			faultIsolate, faultSplit, faultOneWay, faultPartial, faultClog, faultMove))
	}
	p.drawFaults(r, kinds)
	return p
}

// TestShardSeeds runs sharded clusters, and checks that the runs reach the coverage points for sharding.
func TestShardSeeds(t *testing.T) {
	fulltest.Only(t)
	var total reached
	for seed := *flags.seed; seed < *flags.seed+uint64(*shardSeeds); seed++ {
		p := drawShardPlan(seed)
		p.config.detectsDown = seed%2 == 0
		r := simulate(t, seed, p, noMutant, nil)
		switch {
		case r.violation == nil:
		case *flags.first:
			t.Fatalf("seed %d: %v", seed, r.violation)
		case *flags.brief:
			t.Errorf("seed %d: %v", seed, r.violation)
		default:
			t.Errorf("seed %d: %v\ntrace: %s", seed, r.violation, writeTrace(t, fmt.Sprintf("shards-%d.trace", seed), seed, p, noMutant))
		}
		for s, n := range r.stats.reached {
			total[s] += n
		}
	}
	for s := shardMoved; s < situations; s++ {
		t.Logf("%v: %d", s, total[s])
		isExpected := *shardSeeds >= 1000 || (*shardSeeds >= 20 && s <= staleStepRejected)
		if isExpected && total[s] == 0 {
			t.Errorf("no run reached %q", s)
		}
	}
}

func TestSameShardSeedIsDeterministic(t *testing.T) {
	first, second := simulate(t, 1, drawShardPlan(1), noMutant, nil), simulate(t, 1, drawShardPlan(1), noMutant, nil)
	if first.hash != second.hash {
		t.Errorf("two runs of one seed have hashes %x and %x, want equal", first.hash, second.hash)
	}
}
