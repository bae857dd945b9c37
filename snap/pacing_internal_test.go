package snap

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/bbolt"
	"go.etcd.io/raft/v3/raftpb"
)

const (
	batchBytes = batchChunks * chunkBytes
	// An fsync of the slow disk takes slowFsync, plus the time to write its data at slowBytesPerSecond.
	slowFsync          = 20 * time.Millisecond
	slowBytesPerSecond = 100e6
)

// slowDisk simulates a disk in virtual time. It serves one fsync at a time, in the order of their arrival.
type slowDisk struct {
	mu     sync.Mutex
	idleAt time.Time
}

func fsyncTime(bytes int64) time.Duration {
	return slowFsync + time.Duration(bytes)*time.Second/slowBytesPerSecond
}

func (d *slowDisk) fsync(bytes int64) {
	d.mu.Lock()
	delay := max(0, time.Until(d.idleAt)) + fsyncTime(bytes)
	d.idleAt = time.Now().Add(delay)
	d.mu.Unlock()
	time.Sleep(delay)
}

// serveWrites simulates a WAL with group commit until ctx is done. A write arrives each millisecond. It returns their sorted latencies.
func (d *slowDisk) serveWrites(ctx context.Context) (latencies []time.Duration) {
	const writeBytes = 1000
	for next := time.Now(); ctx.Err() == nil; {
		var arrivals []time.Time
		for ; !next.After(time.Now()); next = next.Add(time.Millisecond) {
			arrivals = append(arrivals, next)
		}

		d.fsync(int64(len(arrivals)) * writeBytes)
		for _, arrival := range arrivals {
			latencies = append(latencies, time.Since(arrival))
		}
	}
	slices.Sort(latencies)
	return latencies
}

// pacedWriter returns a Writer with SyncIncrementally, which calls fsync for each batch.
func pacedWriter(t *testing.T, fsync func() error) *Writer {
	s, err := Open(t.TempDir(), Options{})
	if err != nil {
		t.Fatal(err)
	}
	w, err := s.Create(Meta{Group: 1, Index: 1, Term: 1, ConfState: &raftpb.ConfState{Voters: []uint64{1}}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := errors.Join(w.Abort(), s.Close()); err != nil {
			t.Error(err)
		}
	})

	w.fsync = func(*bbolt.DB) error { return fsync() }
	w.SyncIncrementally()
	return w
}

// On a slow disk, a paced snapshot takes as long as its encoding or its pauses, not their sum. A write of the WAL waits for at most one
// of its fsyncs, and most writes wait for none.
func TestPacedSnapshotOnSlowDisk(t *testing.T) {
	const batches = 6
	for _, encodeTime := range []time.Duration{time.Millisecond, 200 * time.Millisecond, time.Second} {
		t.Run(fmt.Sprint(encodeTime, " per batch"), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk, batch := new(slowDisk), make([]byte, batchBytes)
				w := pacedWriter(t, func() error { disk.fsync(batchBytes); return nil })
				ctx, stop := context.WithCancel(t.Context())
				result := make(chan []time.Duration)
				go func() { result <- disk.serveWrites(ctx) }()

				start := time.Now()
				for range batches {
					time.Sleep(encodeTime)
					if _, err := w.Write(batch); err != nil {
						t.Error(err)
					}
				}
				if _, err := w.Commit(); err != nil {
					t.Error(err)
				}
				took := time.Since(start)
				stop()

				latencies := <-result
				median, p99 := latencies[len(latencies)/2], latencies[len(latencies)*99/100]
				t.Logf("the snapshot took %v; writes: median %v, p99 %v", took, median, p99)

				walFsync := fsyncTime(100_000)
				cycle := (1 + pauseFactor) * (walFsync + fsyncTime(batchBytes)) // a batch may wait for an fsync of the WAL
				if limit := batches*max(encodeTime, cycle) + min(encodeTime, cycle); took > limit {
					t.Errorf("the snapshot took %v, want at most %v", took, limit)
				}
				if limit := 2*walFsync + fsyncTime(batchBytes); p99 > limit {
					t.Errorf("the p99 of writes is %v, want at most %v", p99, limit)
				}
				if undisturbed := latencies[len(latencies)*2/3]; undisturbed > 2*walFsync {
					t.Errorf("a third of the writes took %v or more, want at most %v", undisturbed, 2*walFsync)
				}
			})
		})
	}
}

// The fsync of a batch runs in the background. Its failure must still fail the snapshot, because a later fsync may report success.
func TestFailedFsyncOfABatchAbortsTheSnapshot(t *testing.T) {
	errDisk := errors.New("input/output error")
	w := pacedWriter(t, func() error { return errDisk })
	_, writeErr := w.Write(make([]byte, batchBytes+leafChunks*chunkBytes))
	_, commitErr := w.Commit()

	if err := errors.Join(writeErr, commitErr); !errors.Is(err, errDisk) {
		t.Errorf("Write and Commit returned %v, want %v", err, errDisk)
	}
	if _, err := os.Stat(w.temp); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the temporary file remains: %v", err)
	}
}
