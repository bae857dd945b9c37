package main

import (
	"fmt"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// TestExpiry checks the responses that depend on elapsed time. Each step's time is relative to the start.
func TestExpiry(t *testing.T) {
	s := newStore()
	passed := time.Duration(0)
	s.clock.elapsed = func() time.Duration { return passed }
	for _, step := range []struct {
		after time.Duration
		line  string
		want  any
	}{
		{0, "set a 1 EX 10", okResponse},
		{0, "ttl a", int64(10)},
		{1499 * time.Millisecond, "ttl a", int64(9)}, // 8501 ms
		{1501 * time.Millisecond, "ttl a", int64(8)},
		{1501 * time.Millisecond, "pttl a", int64(8499)},
		{9999 * time.Millisecond, "get a", "1"},
		{10*time.Second + 999*time.Microsecond, "get a", "1"},
		{10*time.Second + time.Millisecond, "get a", nil},
		{10*time.Second + time.Millisecond, "ttl a", -2},
		{10*time.Second + time.Millisecond, "exists a", 0},
		{10*time.Second + time.Millisecond, "keys *", []any{}},
		{10*time.Second + time.Millisecond, "type a", server.Simple("none")},
		{10*time.Second + time.Millisecond, "incr a", int64(1)}, // the expired value is ignored
		{10*time.Second + time.Millisecond, "ttl a", -1},
		{10*time.Second + time.Millisecond, "setex b 2 x", okResponse},
		{10*time.Second + time.Millisecond, "append b y", 2},
		{12*time.Second + 2*time.Millisecond, "get b", nil},
		{12*time.Second + 2*time.Millisecond, "setnx b new", 1},
		{12*time.Second + 2*time.Millisecond, "psetex c 5 x", okResponse},
		{12*time.Second + 2*time.Millisecond, "rename c d", okResponse},
		{12*time.Second + 2*time.Millisecond, "pttl d", int64(5)},
		{13 * time.Second, "copy d e", 0},
		{13 * time.Second, "set f x px 100", okResponse},
		{13 * time.Second, "set f y keepttl", okResponse},
		{13 * time.Second, "getset f z", "y"},
		{14 * time.Second, "get f", "z"},
		{14 * time.Second, "set g 1 exat 1", okResponse},
		{14 * time.Second, "get g", nil},
		{14 * time.Second, "dbsize", 3},
	} {
		passed = step.after
		if got := runAt(s, recorded.Add(passed), step.line); fmt.Sprint(got) != fmt.Sprint(step.want) {
			t.Errorf("%s at %v: got %#v, want %#v", step.line, step.after, got, step.want)
		}
	}
}

// TestManyKeysExpireAtOnce expires more keys than fit in one batch.
func TestManyKeysExpireAtOnce(t *testing.T) {
	s := newFixedClockStore()
	const keys = 3*expiryBatchMax + 1
	for i := range keys {
		runAt(s, recorded, fmt.Sprintf("set key:%d x px %d", i, 1+i%3))
	}
	later := recorded.Add(time.Second)
	for left := keys; left > 0; left -= expiryBatchMax {
		if got := s.databases[0].values.Len(); got != left {
			t.Fatalf("%d keys are left, want %d", got, left)
		}
		if got := runAt(s, later, "exists key:1 key:2 key:3"); left < keys && got != 0 {
			t.Fatalf("%d expired keys are visible, want 0", got)
		}
		due := s.NextWake()
		s.Wake(statemachine.Meta{Time: later})
		if next := s.NextWake(); left > expiryBatchMax && !next.Equal(due) {
			t.Fatalf("with keys left, NextWake = %v, want %v", next, due)
		}
	}
	if s.databases[0].values.Len() != 0 || !s.NextWake().IsZero() {
		t.Errorf("%d keys are left and NextWake = %v, want none and the zero time", s.databases[0].values.Len(), s.NextWake())
	}
}

// TestReadsObserveExpiry lets a key expire while no write advances the replicated time.
func TestReadsObserveExpiry(t *testing.T) {
	s := newStore()
	passed := time.Duration(0)
	s.clock.elapsed = func() time.Duration { return passed }
	runAt(s, recorded, "set a 1 px 100")
	passed = 40 * time.Millisecond
	runAt(s, recorded.Add(10*time.Millisecond), "set b 1") // the entry was delayed, or this node's clock runs fast
	passed = 101 * time.Millisecond
	if got := run(s, "get a"); got != nil {
		t.Errorf("GET of an expired key = %v, want nil", got)
	}
}

// TestExpiryWithoutCommands checks that expired keys are deleted on a cluster that receives only reads. DBSIZE counts expired keys
// until they are deleted.
func TestExpiryWithoutCommands(t *testing.T) {
	t.Parallel()
	c := proctest.New(t, proctest.Self(t), 3, "")
	c.StartAll()
	c.Ready()
	in(t, c.Nodes[0], 1, "set stays x", "set a x px 150", "setex b 1 x", "sadd s x", "pexpire s 300")
	for _, n := range c.Nodes {
		c.Await(fmt.Sprintf("node %d has removed three keys", n.ID), func() bool {
			return in(t, n, 1, "dbsize")[0] == ":1"
		})
	}
}

func TestTimeReturnsCommandTimestamp(t *testing.T) {
	got := execCommand(t, newMachine(t), time.UnixMicro(1893456000_000042), []string{"time"})
	if want := `["1893456000" "42"]`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
