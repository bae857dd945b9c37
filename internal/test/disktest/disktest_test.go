package disktest

import (
	"testing"
	"time"
)

// TestTimeoutsScaleWithFsyncLatency checks the timeouts for several fsync latencies.
func TestTimeoutsScaleWithFsyncLatency(t *testing.T) {
	measured := syncTime
	defer func() { syncTime = measured }()
	for latency, want := range map[time.Duration]time.Duration{
		0:                      20 * time.Millisecond,
		5 * time.Millisecond:   20 * time.Millisecond,
		300 * time.Millisecond: 150 * time.Millisecond,
	} {
		syncTime = func() time.Duration { return latency }
		if got := Tick(20 * time.Millisecond); got != want {
			t.Errorf("fsync latency %v: Tick = %v, want %v", latency, got, want)
		}
	}
	syncTime = func() time.Duration { return 300 * time.Millisecond }
	if got := Limit(10*time.Second, 20); got != 16*time.Second {
		t.Errorf("Limit for 10 s and 20 fsyncs of 300 ms = %v, want 16s", got)
	}
	if took := measured(); took <= 0 {
		t.Errorf("measured fsync latency = %v, want a positive duration", took)
	}
}
