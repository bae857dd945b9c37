package disktest

import (
	"testing"
	"time"
)

// TestTimes has disks of different speed.
func TestTimes(t *testing.T) {
	measured := syncTime
	defer func() { syncTime = measured }()
	for takes, want := range map[time.Duration]time.Duration{
		0:                      20 * time.Millisecond,
		5 * time.Millisecond:   20 * time.Millisecond,
		300 * time.Millisecond: 150 * time.Millisecond,
	} {
		syncTime = func() time.Duration { return takes }
		if got := Tick(20 * time.Millisecond); got != want {
			t.Errorf("with syncs of %v a tick lasts %v, want %v", takes, got, want)
		}
	}
	syncTime = func() time.Duration { return 300 * time.Millisecond }
	if got := Limit(10*time.Second, 20); got != 16*time.Second {
		t.Errorf("20 syncs of 300 ms and 10 s are %v", got)
	}
	if took := measured(); took <= 0 {
		t.Errorf("a sync takes %v", took)
	}
}
