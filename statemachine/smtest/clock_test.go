package smtest_test

import (
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"time"

	"go.etcd.io/bbolt"

	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/bolt"
	"github.com/connectraft/connect/statemachine/smtest"
)

// startWorker starts a goroutine that replies on each channel it receives, until the test ends.
func startWorker(t *testing.T) chan<- chan int {
	jobs, ended := make(chan chan int), make(chan struct{})
	t.Cleanup(func() { close(jobs); <-ended })
	go func() {
		defer close(ended)
		for reply := range jobs {
			reply <- 1
		}
	}()
	return jobs
}

// Check disables clock skew if a write uses a goroutine outside the state, because that would crash in a synctest bubble.
func TestWorkerOutsideTheState(t *testing.T) {
	t.Setenv("CONNECT_SEED", "1")
	jobs, r := startWorker(t), &recorder{TB: t}
	smtest.Check(r, newDesk, drawOrders(statemachine.Write("do", func(d *desk, _ meta, a order) (bool, error) {
		reply := make(chan int)
		jobs <- reply
		d.Counts[a.Key] += <-reply
		return true, nil
	})))
	wantFailure(t, r)
	if !strings.Contains(r.log, "were not tested with skewed clocks, because a goroutine that was started at clock_test.go:") {
		t.Errorf("the log does not report that clock skew was disabled:\n%s", r.log)
	}
}

var expired = statemachine.Write("do", func(d *desk, m meta, a order) (bool, error) {
	d.Counts[a.Key]++
	return time.Now().After(m.Time), nil
})

// Another test's goroutine does not prevent the clock check, because it does not exist in the child process.
func TestGoroutineOfAnotherTest(t *testing.T) {
	t.Setenv("CONNECT_SEED", "1")
	if os.Getenv("CONNECT_CHECK_CHILD") == "" {
		startWorker(t)
	}
	r := &recorder{TB: t}
	smtest.Check(r, newDesk, drawOrders(expired))
	wantFailure(t, r, "cause is the clock", "time.Now at clock_test.go:")
}

func TestRealClock(t *testing.T) {
	t.Setenv("CONNECT_SEED", "1")
	smtest.RealClock(t)
	smtest.Check(t, newDesk, drawOrders(expired))
}

// journal has a channel that its test closes.
type journal struct {
	Last time.Time
	done chan struct{}
}

func (j *journal) Snapshot(w io.Writer) error { return json.NewEncoder(w).Encode(j) }
func (j *journal) Restore(r io.Reader) error  { return json.NewDecoder(r).Decode(j) }

// dated is a correct state whose snapshots contain their creation time, and a time in the local zone.
type dated struct{ Last time.Time }

func (d *dated) Snapshot(w io.Writer) error {
	return json.NewEncoder(w).Encode([]time.Time{time.Now().Truncate(time.Second), d.Last})
}

func (d *dated) Restore(r io.Reader) error {
	var times [2]time.Time
	err := json.NewDecoder(r).Decode(&times)
	d.Last = times[1]
	return err
}

func TestChannelInTheState(t *testing.T) {
	t.Setenv("CONNECT_SEED", "1")
	note := statemachine.Write("note", func(j *journal, m meta, _ int) (bool, error) { j.Last = m.Time; return true, nil })
	smtest.Check(t, func() *journal {
		j := &journal{done: make(chan struct{})}
		t.Cleanup(func() { close(j.done) })
		return j
	}, func(*rand.Rand) (statemachine.Request, error) { return note.With(0) })
}

// publisher notifies its node's clients through channels that belong to the server.
type publisher struct {
	channels server.Channels
	tracking server.Tracking
}

func (h *publisher) Snapshot(io.Writer) error { return nil }
func (h *publisher) Restore(io.Reader) error  { return nil }

func TestServerChannelsDoNotDisableClockSkew(t *testing.T) {
	t.Setenv("CONNECT_SEED", "1")
	call := statemachine.Write("call", func(h *publisher, _ meta, _ int) (bool, error) {
		h.channels.Publish(nil, nil)
		return h.tracking.IsActive(), nil
	})
	r := &recorder{TB: t}
	smtest.Check(r, func() *publisher { return new(publisher) }, func(*rand.Rand) (statemachine.Request, error) { return call.With(0) })
	if len(r.failures) > 0 || strings.Contains(r.log, "the state has a") {
		t.Errorf("%q\n%s", r.failures, r.log)
	}
}

func TestTimestampedSnapshots(t *testing.T) {
	t.Setenv("CONNECT_SEED", "1")
	note := statemachine.Write("note", func(d *dated, m meta, _ int) (bool, error) { d.Last = m.Time.Local(); return true, nil })
	smtest.Check(t, func() *dated { return new(dated) }, func(*rand.Rand) (statemachine.Request, error) { return note.With(0) })
}

func TestClockOnDisk(t *testing.T) {
	late := statemachine.Write("late", func(_ *bbolt.Tx, m meta, _ string) (string, error) { return fmt.Sprint(time.Now().After(m.Time)), nil })
	r := &recorder{TB: t}
	smtest.CheckDurable(r, bolt.Buckets("loans"), drawFrom(late))
	wantFailure(t, r, "cause is the clock", "time.Now at clock_test.go:")
}

// stamped is a correct state whose snapshots have a timestamp, which advances whenever a different replica takes a snapshot.
type stamped struct {
	N     int
	clock *stampClock
}

type stampClock struct {
	last *stamped
	now  int
}

func (s *stamped) Snapshot(w io.Writer) error {
	if s.clock.last != s {
		s.clock.last, s.clock.now = s, s.clock.now+1
	}
	_, err := fmt.Fprintln(w, s.clock.now, s.N)
	return err
}

func (s *stamped) Restore(r io.Reader) error {
	_, err := fmt.Fscanln(r, new(int), &s.N)
	return err
}

func TestTimePassesBetweenTwoSnapshots(t *testing.T) {
	t.Setenv("CONNECT_SEED", "1")
	smtest.RealClock(t) // the replicas share the clock, which the shared memory check would report
	clock := new(stampClock)
	add := statemachine.Write("add", func(s *stamped, _ meta, _ int) (int, error) { s.N++; return s.N, nil })
	smtest.Check(t, func() *stamped { return &stamped{clock: clock} }, func(*rand.Rand) (statemachine.Request, error) { return add.With(0) })
}

// timed is a correct state whose snapshots contain the time of a clock that all replicas share.
type timed struct {
	now     *int
	queries []int // since the last snapshot
}

func (s *timed) Snapshot(w io.Writer) error {
	s.queries = []int{}
	_, err := fmt.Fprintln(w, *s.now)
	return err
}

func (s *timed) Restore(io.Reader) error { return nil }

func TestTimePassesDuringARead(t *testing.T) {
	t.Setenv("CONNECT_SEED", "1")
	smtest.RealClock(t)
	now := 0
	look := statemachine.Read("look", func(s *timed, n int) (int, error) {
		if s.queries != nil {
			s.queries = append(s.queries, n)
		}
		if len(s.queries) == 2 && s.queries[0] == n { // the first read that is repeated between two snapshots
			now = 1
		}
		return 0, nil
	})
	smtest.Check(t, func() *timed { return &timed{now: &now} }, func(r *rand.Rand) (statemachine.Request, error) { return look.With(r.Int()) })
	if now == 0 {
		t.Error("the clock did not advance")
	}
}
