package system_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/connectraft/connect/internal/system/sequences"
)

// fullWindow returns a window in which the sequences from 1 to WindowSize are unfinished.
func fullWindow(t *testing.T) *sequences.Window {
	w := sequences.NewWindow(time.UnixMicro(0))
	for i := range uint64(sequences.WindowSize) {
		if sequence, ok := w.TryAcquire(i + 1); !ok || sequence != i+1 {
			t.Fatalf("got %d, %v, want sequence %d", sequence, ok, i+1)
		}
	}
	if _, ok := w.TryAcquire(2 * sequences.WindowSize); ok {
		t.Fatal("a full window assigned a sequence")
	}
	return w
}

func TestWaitersProceedWhenTheOldestCommandFinishes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, results := fullWindow(t), make(chan error, 4)
		for range cap(results) {
			go func() {
				_, _, err := w.Acquire(t.Context())
				results <- err
			}()
		}
		expect := func(count int, want error) {
			t.Helper()
			synctest.Wait()
			if len(results) != count {
				t.Fatalf("%d calls returned, want %d", len(results), count)
			}
			for range count {
				if err := <-results; !errors.Is(err, want) {
					t.Errorf("got %v, want %v", err, want)
				}
			}
		}
		w.Finished(2)
		expect(0, nil)
		w.Finished(1)
		expect(2, nil)
		w.Close()
		expect(2, sequences.ErrClosed)
	})
}

func TestFinishingTwiceAcknowledgesNoLaterCommand(t *testing.T) {
	w := fullWindow(t)
	w.Finished(1)
	for i := range uint64(sequences.WindowSize) {
		w.Finished(i + 1)
	}
	if got := w.Acknowledged(); got != sequences.WindowSize {
		t.Errorf("acknowledged %d, want %d", got, sequences.WindowSize)
	}
}
