package clocks_test

import (
	"maps"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/engine/clocks"
)

func TestPeerClockOffsets(t *testing.T) {
	m := &machine{}
	c := clocks.New(m.read)
	c.Tick([]uint64{2, 3, 4}, patience)
	c.Hear(2, m.wall())
	c.Hear(3, m.wall()-int64(time.Minute))
	m.now += time.Second // the peers' clocks advance too
	want := map[uint64]time.Duration{2: 0, 3: -time.Minute}
	if got := c.Offsets(); !maps.Equal(got, want) {
		t.Errorf("Offsets() = %v, want %v", got, want)
	}
	m.wrong = time.Hour
	want = map[uint64]time.Duration{2: -time.Hour, 3: -time.Hour - time.Minute}
	if got := c.Offsets(); !maps.Equal(got, want) {
		t.Errorf("Offsets() after a local clock step = %v, want %v", got, want)
	}
}
