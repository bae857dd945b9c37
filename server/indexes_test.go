package server_test

import (
	"errors"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// numberTable has small rows, and a timer that fires every second.
type numberTable struct {
	Rows    statemachine.Table[int, int]
	Due     statemachine.Timers[int]
	Fired   int
	Indexes statemachine.Indexes
}

var (
	fillNumbers = statemachine.Write("fill", func(s *numberTable, m statemachine.Meta, count int) (_ bool, err error) {
		for i := 0; i < count && err == nil; i++ {
			err = s.Rows.Put(i, i)
		}
		s.Due.Set(0, m.Time)
		return true, err
	})
	// countFired is a write, because every log entry could advance a build.
	countFired = statemachine.Write("fired", func(s *numberTable, _ statemachine.Meta, _ bool) (int, error) { return s.Fired, nil }).Frees()
)

func serveNumbers(t *testing.T, cfg *config.Config, more ...statemachine.On[*numberTable]) *server.Server {
	timer := statemachine.Timer("count", func(s *numberTable) *statemachine.Timers[int] { return &s.Due },
		func(s *numberTable, m statemachine.Meta, key int) {
			s.Fired++
			s.Due.Set(key, m.Time.Add(time.Second))
		})
	return serve(t, cfg, func() server.Service {
		return server.Typed(func() *numberTable { return new(numberTable) }, append(more, fillNumbers, countFired, timer)...)
	})
}

// storeNumbers runs service version 1, writes count rows, and stops the server.
func storeNumbers(t *testing.T, cfg *config.Config, count int) {
	s := serveNumbers(t, cfg)
	awaitReady(t, s)
	if _, err := fillNumbers.Call(t.Context(), s, count); err != nil {
		t.Fatal(err)
	}
	closeServer(t, s)
}

func TestInactiveWriteDoesNotPreventARollback(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		cfg := anyPort(t)
		cfg.Upgrade.Hold = true
		storeNumbers(t, cfg, 1)
		added := statemachine.Write("added", func(*numberTable, statemachine.Meta, bool) (bool, error) { return true, nil }).Since(2)
		s := serveNumbers(t, cfg, added, statemachine.Upgrade[*numberTable](2, nil))
		if _, err := added.Call(t.Context(), s, true); err == nil { // the node may still be catching up
			t.Error("first write succeeded, want an error")
		}
		c := openClientWith(t, client.Options{Addresses: []string{cfg.Self().Client}, Dialer: nettest.Dialer(t)})
		if _, err := added.Call(t.Context(), c, true); !errors.Is(err, statemachine.ErrInactive) {
			t.Errorf("got %v, want ErrInactive", err)
		}
		closeServer(t, s)
		storeNumbers(t, cfg, 2)
	})
}

// This test is not parallel, because it measures the heap of the process.
func TestFullMemoryPausesIndexBuildButNotTimers(t *testing.T) {
	fulltest.Only(t)
	nettest.Virtual(t, func(t *testing.T) {
		const keyBytes = 8 << 10
		cfg := anyPort(t)
		cfg.Limits.Memory = limitAboveHeap(2, 64<<20)
		storeNumbers(t, cfg, int(cfg.Limits.Memory/keyBytes))
		var indexed atomic.Int64
		key := func(int) statemachine.Key {
			indexed.Add(1)
			time.Sleep(10 * time.Millisecond) // virtual, so that the node measures its heap during the build
			return statemachine.NewKey(strings.Repeat("x", keyBytes))
		}
		s := serveNumbers(t, cfg, statemachine.Index("large", func(s *numberTable) *statemachine.Table[int, int] { return &s.Rows }, key).Since(2))
		awaitReady(t, s)
		awaitMemory(t, cfg, "the memory is full", func(m admin.Memory) bool {
			runtime.GC()
			return m.Full
		})
		progress := func() (rows int64, fired int) {
			time.Sleep(5 * time.Second)
			fired, err := countFired.Call(t.Context(), s, true)
			if err != nil {
				t.Fatal(err)
			}
			return indexed.Load(), fired
		}
		rowsAtFull := indexed.Load()
		_, firedBefore := progress()
		if rows, fired := progress(); rows > rowsAtFull+64 || fired == firedBefore { // two entries may have been in progress
			t.Errorf("indexed %d more rows and fired %d timers, want at most 64 and at least 1", rows-rowsAtFull, fired-firedBefore)
		}
	})
}
