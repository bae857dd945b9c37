package diskspace

import (
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/raft/drive"
	"github.com/connectraft/connect/snap"
)

func TestShortage(t *testing.T) {
	const mib, gib, segment = 1 << 20, 1 << 30, 64 << 20
	// state returns the usage of a disk with one snapshot and two WAL segments.
	state := func(size, free, total int64) usage {
		return usage{free: free, total: total, files: size + 2*segment, newest: size, largest: size, segment: segment}
	}
	for name, test := range map[string]struct {
		usage
		want drive.Shortage
	}{
		"a large shared disk with 2 GiB free":        {state(100*mib, 2*gib, 4000*gib), drive.NoShortage},
		"shared disk, the snapshot does not fit":     {state(10*gib, 2*gib, 4000*gib), drive.Tight},
		"a small state on a disk that others fill":   {state(mib, 10*mib, 100*gib), drive.Tight},
		"headroom for two snapshots":                 {state(10*gib, 12*gib, 23*gib), drive.Tight},
		"the state nears half of its own disk":       {state(10*gib, 10*gib+100*mib, 21*gib), drive.OnlySmall},
		"an on-disk state almost fills its disk":     {usage{free: 200 * mib, total: 21 * gib, states: 20 * gib}, drive.OnlySmall},
		"a nearly full disk after deletes":           {usage{free: 200 * mib, total: 21 * gib, states: 20 * gib, reusable: gib}, drive.Tight},
		"free pages, but no space for the log":       {usage{free: mib, total: 21 * gib, states: 20 * gib, reusable: gib}, drive.OnlySmall},
		"free space is unknown":                      {usage{free: unlimited}, drive.NoShortage},
		"free space is unknown, and the WAL is full": {usage{free: unlimited, logFull: true}, drive.Tight},
	} {
		p := plan{best: 100 * gib}
		if got := p.shortage(&test.usage); got != test.want {
			t.Errorf("%s: %v, want %v", name, LevelName(got), LevelName(test.want))
		}
	}
}

func TestSharedDiskMeasurementsAreThrottled(t *testing.T) {
	const gib = 1 << 30
	u := usage{free: 2 * gib, total: 4000 * gib, files: 10 * gib, newest: 10 * gib, largest: 10 * gib}
	if after := u.measureAfter(); after < 8<<20 {
		t.Errorf("measureAfter() = %d bytes, want at least 8 MiB", after)
	}
}

func TestSnapshotFileSize(t *testing.T) {
	store, err := snap.Open(t.TempDir(), snap.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	for i, stream := range []int64{0, 100 << 10, 1 << 20, 4 << 20, 4<<20 + 1, 4<<20 + 300<<10, 5 << 20, 8 << 20, 21 << 20} {
		w, err := store.Create(snap.Meta{Group: 1, Index: uint64(i + 1), Term: 1, ConfState: &pb.ConfState{Voters: []uint64{1}}})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := w.Write(make([]byte, stream)); err != nil {
			t.Fatal(err)
		}
		m, err := w.Commit()
		if bound := snapshotFileSize(stream); err != nil || m.Size > bound || bound > m.Size+2<<20 {
			t.Errorf("%d-byte stream: file size = %d, estimate = %d, error = %v; want an upper bound within 2 MiB",
				stream, m.Size, bound, err)
		}
	}
}

func TestCommandsThatFreeSpaceHaveTheirOwnReserve(t *testing.T) {
	p := plan{best: 100 << 30}
	for _, step := range []struct {
		freeMiB    int64
		level      drive.Shortage
		hasReserve bool
	}{
		{200, drive.OnlySmall, true},
		{80, drive.NoCommands, true},
		{41, drive.NoCommands, true},
		{39, drive.NoCommands, false},
		{39, drive.NoCommands, false},
		{60, drive.NoCommands, true},
	} {
		u := usage{free: step.freeMiB << 20, total: 21 << 30, states: 20 << 30}
		if level, bytes := p.shortage(&u), p.exemptAllowance(&u); level != step.level || (bytes > 0) != step.hasReserve {
			t.Errorf("%+v: got %s and an allowance of %d bytes", step, LevelName(level), bytes)
		}
	}
}

func TestRestartsUnderLoadLeaveSpaceForDeletes(t *testing.T) {
	const mib = 1 << 20
	u := usage{free: 1024 * mib, total: 1024 * mib, segment: 4 * mib, hasMaps: true}
	for restarts := range 5 {
		var p plan
		for p.shortage(&u) != drive.NoCommands {
			u.free, u.states = u.free-mib, u.states+mib
		}
		if u.free <= logSegmentsMin*u.segment || p.exemptAllowance(&u) == 0 {
			t.Fatalf("restart %d: free = %d, exemptAllowance = %d; want space for the WAL and for deletes",
				restarts, u.free, p.exemptAllowance(&u))
		}
	}
	if p := (plan{isReleased: true}); p.shortage(&u) == drive.NoCommands {
		t.Error("non-exempt deletes are still rejected after the reserve was released")
	}
}

func TestReleasedReserveAdmitsDeletesWithoutHeadroom(t *testing.T) {
	const mib = 1 << 20
	u := usage{free: 100 * mib, total: 2048 * mib, states: 1900 * mib, segment: 64 * mib, hasMaps: true, diskGroups: 1}
	p := plan{isReleased: true}
	for ; u.live < u.segment/8; u.live += mib { // the deletes stay in the log
		if level := p.shortage(&u); level != drive.OnlySmall {
			t.Fatalf("headroom %d, log of %d bytes: shortage = %s, want OnlySmall", u.headroom(), u.live, LevelName(level))
		}
	}
	u.free, u.states = u.free-5*mib, u.states+5*mib
	if level := p.shortage(&u); level != drive.NoCommands {
		t.Errorf("shortage after the state has grown = %s, want NoCommands", LevelName(level))
	}
}

func TestSmallLogIsRetainedUnlessItPinsSegments(t *testing.T) {
	const log, segment = 1 << 20, 64 << 20
	for name, test := range map[string]struct {
		usage
		isRetained bool
	}{
		"the other logs are empty":    {usage{live: log, diskGroups: 100}, true},
		"another log is large":        {usage{live: segment, diskGroups: 2}, true},
		"many logs of the same size":  {usage{live: 100 * log, diskGroups: 100}, false},
		"a segment is pinned":         {usage{live: log, diskGroups: 2, excess: segment}, false},
		"the WAL has no next segment": {usage{live: log, diskGroups: 2, logFull: true}, false},
	} {
		test.segment = segment
		if limit := test.smallLogBytes(false); (log < limit) != test.isRetained {
			t.Errorf("%s: unexpected smallLogBytes = %d for a log of 1 MiB", name, limit)
		}
	}
}
