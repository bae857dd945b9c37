package node

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"
)

// written is an observer that records the reported write times.
type written []WriteTimes

func (w *written) Written(t WriteTimes)   { *w = append(*w, t) }
func (w *written) Answered(time.Duration) {}

func entry(index, term uint64) *pb.Entry {
	return &pb.Entry{Index: &index, Term: &term, Type: pb.EntryNormal.Enum(), Data: []byte("command")}
}

func TestEachStageOfAWriteIsTimed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var observed written
		o := observe(&observed)
		timer := writeTimer{observation: &o, group: 7}
		after := func(d time.Duration) int64 { time.Sleep(d); return timer.now() }

		timer.recordQueued(timer.now(), nil)
		after(time.Millisecond)
		timer.recordProposed([]*pb.Entry{entry(5, 2)})
		timer.recordCommitted(5) // the followers commit before the leader's fsync completes
		timer.log(5, after(2*time.Millisecond))
		after(4 * time.Millisecond)
		timer.recordCommitted(4) // a different entry
		timer.recordCommitted(5)
		after(8 * time.Millisecond)
		timer.apply(entry(4, 2))
		timer.apply(entry(5, 2))
		want := written{{Group: 7, Index: 5, Queue: time.Millisecond, Log: 2 * time.Millisecond,
			Replicate: 4 * time.Millisecond, Apply: 8 * time.Millisecond}}
		if !slices.Equal(observed, want) {
			t.Errorf("observed %+v, want %+v", observed, want)
		}
		if timer.first.Load() != 0 || len(timer.mu.writes) != 0 {
			t.Error("the completed write is still tracked")
		}
	})
}

// Some entries of a deposed leader are overwritten and never applied.
func TestTheWriteOfAnotherLeaderIsNotTimed(t *testing.T) {
	t.Parallel()
	var observed written
	o := observe(&observed)
	timer := writeTimer{observation: &o}
	pass := func(index uint64) {
		timer.log(index, timer.now())
		timer.recordCommitted(index)
	}
	timer.recordProposed([]*pb.Entry{entry(5, 2)})
	timer.recordProposed([]*pb.Entry{entry(6, 2)})
	pass(6)
	timer.apply(entry(5, 3))
	timer.recordProposed([]*pb.Entry{entry(6, 4), entry(7, 4)}) // it leads again
	pass(7)
	timer.apply(entry(6, 4))
	timer.apply(entry(7, 4))
	if len(observed) != 1 || observed[0].Index != 7 {
		t.Errorf("observed %+v, want only the write at index 7", observed)
	}
}

func TestTimedWritesAreBounded(t *testing.T) {
	t.Parallel()
	var observed written
	o := observe(&observed)
	timer := writeTimer{observation: &o}
	for i := range uint64(10 * timedWritesMax) {
		timer.recordProposed([]*pb.Entry{entry(i+1, 1)})
	}
	if n := len(timer.mu.writes); n != timedWritesMax {
		t.Errorf("%d writes are timed at once, want %d", n, timedWritesMax)
	}
}
