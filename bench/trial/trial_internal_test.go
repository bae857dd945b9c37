package trial

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/connectraft/connect/internal/operate/load"
)

// memorySystem counts writes. Its requests fail if broken is set.
type memorySystem struct {
	writes atomic.Uint64
	broken error
	closed bool
}

func (m *memorySystem) Dial(context.Context, int) (load.Conn, error) {
	return &Caller{Do: func(_ context.Context, r load.Request) error {
		time.Sleep(time.Millisecond)
		if !r.IsRead {
			m.writes.Add(1)
		}
		return m.broken
	}}, nil
}

func (m *memorySystem) Check(_ context.Context, written uint64) error {
	if written == 0 || written > m.writes.Load() {
		return errors.New("writes are missing")
	}
	return nil
}

func (m *memorySystem) Close() error {
	m.closed = true
	return nil
}

func TestTask(t *testing.T) {
	task := &Task{WarmUp: 10 * time.Millisecond, Duration: time.Second, Rows: []Row{
		{Name: "write", Plan: load.Plan{Clients: 4, Depth: 1, Keys: 10}},
		{Name: "read", Plan: load.Plan{Clients: 4, Depth: 1, Keys: 10, Reads: 100}}}}
	synctest.Test(t, func(t *testing.T) {
		m, out := new(memorySystem), new(bytes.Buffer)
		err := task.run(t.Context(), func(context.Context, string) (System, error) { return m, nil }, out)
		if err != nil || !m.closed {
			t.Errorf("run = %v, closed = %t; want nil, true", err, m.closed)
		}
		rows := 0
		for lines := json.NewDecoder(out); lines.More(); rows++ {
			var outcome Outcome
			if err := lines.Decode(&outcome); err != nil {
				t.Fatal(err)
			}
			// Each of the 4 clients gets one response per millisecond. Responses exactly at the start or end may be counted.
			if rate := outcome.Result.PerSecond; rate < 3996 || rate > 4004 {
				t.Errorf("%s: rate = %v per second, want 4,000", outcome.Row, rate)
			}
		}
		if rows != 2 {
			t.Errorf("%d results, want 2", rows)
		}
		m = &memorySystem{broken: errors.New("disk gone")}
		err = task.run(t.Context(), func(context.Context, string) (System, error) { return m, nil }, out)
		if err == nil || err.Error() != "write: disk gone" || !m.closed {
			t.Errorf("run = %v, want the write error and a closed system", err)
		}
	})
}

// overloadedSystem is a memorySystem that also accepts asynchronous requests, and rejects every second one.
type overloadedSystem struct{ memorySystem }

func (f *overloadedSystem) DialAsync(context.Context, int) (load.Conn, error) {
	requests := 0
	return &Caller{Do: func(context.Context, load.Request) error {
		if requests++; requests%2 == 0 {
			return ErrOverloaded
		}
		f.writes.Add(1)
		return nil
	}}, nil
}

// The offered load is a multiple of the previously measured peak.
func TestOverload(t *testing.T) {
	task := &Task{WarmUp: time.Second, Duration: time.Second, Rows: []Row{{Name: "write", Overload: 3,
		Plan: load.Plan{Clients: 4, Depth: 1, Keys: 10}}}}
	synctest.Test(t, func(t *testing.T) {
		out := new(bytes.Buffer)
		open := func(context.Context, string) (System, error) { return new(overloadedSystem), nil }
		if err := task.run(t.Context(), open, out); err != nil {
			t.Fatal(err)
		}
		var outcome Outcome
		if err := json.Unmarshal(out.Bytes(), &outcome); err != nil {
			t.Fatal(err)
		}
		// Requests come in batches, so the last one may be missing.
		o := outcome.Overload
		if o == nil || o.PerSecond < 5800 || o.PerSecond > 6200 || o.RejectedPerSecond < 5800 || o.RejectedPerSecond > 6200 {
			t.Errorf("Overload = %+v, want 6,000 accepted and 6,000 rejected per second", o)
		}
		err := task.run(t.Context(), func(context.Context, string) (System, error) { return new(memorySystem), nil }, out)
		if err == nil {
			t.Error("run succeeded for a system that cannot reject requests, want an error")
		}
	})
}

func TestSettleWaitsForBackgroundWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const busy = 5 * time.Second
		start := time.Now()
		err := settle(t.Context(), func() int64 { return min(time.Since(start), busy).Milliseconds() << 20 })
		if took := time.Since(start); err != nil || took < busy || took > busy+time.Second {
			t.Errorf("settle returned %v after %v, want nil soon after %v", err, took, busy)
		}
	})
}
