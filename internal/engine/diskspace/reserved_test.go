package diskspace

import (
	"testing"

	"github.com/connectraft/connect/internal/engine/raft/drive"
)

func TestReleasedSpaceStaysReserved(t *testing.T) {
	const mib, gib = 1 << 20, 1 << 30
	u, p := usage{free: 200 * mib, total: 21 * gib, states: 20 * gib}, plan{isReleased: true}
	if level := p.shortage(&u); level != drive.Tight || !u.isReserved() {
		t.Errorf("after releasing the reserve: shortage = %s, isReserved() = %t; want Tight, true", LevelName(level), u.isReserved())
	}
	if u.free = 300 * mib; u.isReserved() {
		t.Error("isReserved() = true with more free space than the reserve, want false")
	}
}
