package process

import "testing"

func TestGarbagePercent(t *testing.T) {
	const mib, gib = 1 << 20, 1 << 30
	for _, c := range []struct {
		live, pointers uint64
		want           int
	}{
		{0, 0, 100},
		{10 * mib, 10 * mib, 100},
		{384 * mib, 384 * mib, 50},
		{gib, gib, 18},
		{1000 * gib, 1000 * gib, 10},
		// Strings of 1 KiB or more:
		{64 * mib, 4 * mib, 100},
		{gib, 64 * mib, 9},
		{gib, 128 * mib, 12},
		{1000 * gib, gib, 1},
	} {
		if percent := garbagePercent(c.live, c.pointers); percent != c.want {
			t.Errorf("garbagePercent(%d MiB live, %d MiB with pointers) = %d, want %d", c.live/mib,
				c.pointers/mib, percent, c.want)
		}
	}
}
