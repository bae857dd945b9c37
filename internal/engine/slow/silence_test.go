package slow

import (
	"testing"
	"time"
)

func TestSilenceLimitAdapts(t *testing.T) {
	const interval, timeout = 100 * time.Millisecond, time.Second
	var s Silence
	now := 600 * time.Millisecond // the startup is not a gap
	limitAfter := func(d time.Duration) (limit time.Duration) {
		for end := now + d; now < end; {
			now += interval
			limit = s.Tick(now, interval, timeout)
		}
		return limit
	}
	want := func(when string, got, want time.Duration) {
		t.Helper()
		if got != want {
			t.Errorf("%s: limit = %v, want %v", when, got, want)
		}
	}
	want("with punctual heartbeats", limitAfter(time.Second), silenceMin)
	s.RecordGap(timeout, timeout)
	want("after a failure", limitAfter(time.Second), silenceMin)
	s.RecordGap(400*time.Millisecond, timeout)
	want("after a late heartbeat", limitAfter(gapWindow), 800*time.Millisecond)
	want("after the late heartbeat has left the window", limitAfter(gapWindow), silenceMin)
	now += 2 * timeout
	want("after a pause of this node", s.Tick(now, interval, timeout), 4*timeout)
	want("with a long election timeout", s.Tick(now+interval, interval, 8*timeout), 2*timeout)
}

func TestOnlyConfirmedEarlyTransfersExtendBackoff(t *testing.T) {
	groups, targets := []Group{{ID: 7, Leader: 1, Voters: []uint64{1, 2, 3}}}, []uint64{2, 3}
	fast := Report{Delays: Delays{Sync: time.Millisecond}}
	var j Judge
	// avoidedFor returns the number of periods in which the node avoids leadership, given slowPeriods periods of slow fsyncs.
	avoidedFor := func(slowPeriods int) (periods int) {
		if moves := j.RecordLongSync(1, groups, targets, true); len(moves) != 1 {
			t.Fatalf("transfers = %v, want one", moves)
		}
		for ; j.avoids(); periods++ {
			sample := Sample{Sync: time.Millisecond}
			if periods < slowPeriods {
				sample.Sync = LongSync
			}
			j.Step(Input{Self: 1, Sample: sample, Peers: map[uint64]Report{2: fast, 3: fast}, Groups: func() []Group { return groups }})
		}
		return periods
	}
	if moves := j.RecordLongSync(1, groups, targets[:1], true); moves != nil {
		t.Errorf("transfers without a faster quorum = %v, want none", moves)
	}
	for range 3 {
		if periods := avoidedFor(1); periods != avoidFirst {
			t.Errorf("after one long fsync, the node avoids leading for %d periods, want avoidFirst", periods)
		}
	}
	j.RecordLongSync(1, groups, targets, true)
	for period := range 10 * avoidFirst {
		if j.Step(Input{Self: 1, Groups: func() []Group { return groups }}); period%30 == 29 {
			j.RecordLongSync(1, groups, targets, false)
		}
		if !j.avoids() {
			t.Fatalf("avoids() = false in period %d, want true with a long fsync every 30 periods", period)
		}
	}
	j = Judge{}
	if first, second := avoidedFor(samplesUsed), avoidedFor(samplesUsed); first > 2*avoidFirst || second < 8*avoidFirst {
		t.Errorf("backoffs = %d, %d periods; want at most 2*avoidFirst, then at least 8*avoidFirst", first, second)
	}
}
