package smtest_test

import (
	"encoding/json"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/bbolt"

	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/bolt"
	"github.com/connectraft/connect/statemachine/smtest"
)

// loans is a state with a correct write. Each test supplies a read.
type loans struct {
	Since map[string]time.Time
	Asked int
}

func newLoans() *loans { return &loans{Since: map[string]time.Time{}} }

var lend = statemachine.Write("lend", func(l *loans, m statemachine.Meta, book string) (bool, error) {
	l.Since[book] = m.Time
	return true, nil
})

func ask[R any](f func(l *loans, book string) R) *statemachine.Command[*loans, string, R] {
	return statemachine.Read("ask", func(l *loans, book string) (R, error) { return f(l, book), nil })
}

type bookCommand interface {
	With(book string) (statemachine.Request, error)
}

func drawFrom(commands ...bookCommand) smtest.Draw {
	return func(r *rand.Rand) (statemachine.Request, error) {
		return commands[r.IntN(len(commands))].With(string(rune('a' + r.IntN(4))))
	}
}

// overdue returns a read that reports whether a book was lent more than period ago.
func overdue(period time.Duration) *statemachine.Command[*loans, string, bool] {
	return ask(func(l *loans, book string) bool {
		since, ok := l.Since[book]
		return ok && time.Now().After(since.Add(period))
	})
}

// wantFailure checks that a test has failed once with all the texts, or has not failed if there are none.
func wantFailure(t *testing.T, r *recorder, texts ...string) {
	t.Helper()
	if len(r.failures) != min(len(texts), 1) {
		t.Fatalf("failures %q, want %q", r.failures, texts)
	}
	for _, text := range texts {
		if !strings.Contains(r.failures[0], text) {
			t.Errorf("the failure lacks %q", text)
		}
	}
	t.Log(r.failures)
}

func TestNondeterministicReads(t *testing.T) {
	var calls atomic.Int64
	clock := []string{"at clock time", "time.Now", "Waker", "Volatile"}
	for name, c := range map[string]struct {
		read bookCommand
		want []string
	}{
		"minutes":   {overdue(5 * time.Minute), append(clock, "returned false at", "and true at")},
		"weeks":     {overdue(21 * 24 * time.Hour), clock},
		"decades":   {overdue(30 * 365 * 24 * time.Hour), clock},
		"date":      {ask(func(*loans, string) string { return time.Now().Format(time.DateOnly) }), clock},
		"afternoon": {ask(func(*loans, string) bool { return time.Now().UTC().Hour() >= 12 }), clock},
		"since":     {ask(func(l *loans, book string) time.Duration { return time.Since(l.Since[book]) }), clock},
		"window": {ask(func(l *loans, book string) bool {
			age := time.Since(l.Since[book])
			return age > time.Minute && age < 5*time.Minute
		}), clock},
		"random":      {ask(func(*loans, string) bool { return rand.IntN(2) == 0 }), []string{"a random number", "Volatile"}},
		"rare random": {ask(func(*loans, string) bool { return rand.IntN(20) == 0 }), []string{"a random number"}},
		"random in one state": {ask(func(l *loans, _ string) int {
			if len(l.Since) == 2 { // for a few commands only
				return rand.Int()
			}
			return 0
		}), []string{"a random number"}},
		"order": {ask(func(l *loans, _ string) []string { return slices.Collect(maps.Keys(l.Since)) }),
			[]string{"the order of a Go map", "Sort", `"] and then ["`}},
		"any key": {ask(func(l *loans, _ string) string {
			for book := range l.Since {
				return book
			}
			return ""
		}), []string{"a loop over a Go map"}},
		"counter": {ask(func(*loans, string) int64 { return calls.Add(1) }), []string{"package-level counter"}},
		"counts in the state": {ask(func(l *loans, _ string) int { l.Asked++; return l.Asked }),
			[]string{"changes the state", "returned 1 and then 2", "in a write"}},
		"counts silently": {ask(func(l *loans, _ string) bool { l.Asked++; return true }), []string{"changes the state"}},
		"volatile, stores the time": {ask(func(l *loans, book string) bool { l.Since[book] = time.Now(); return true }).Volatile(),
			[]string{"changes the state"}},
		"volatile, counts": {ask(func(l *loans, _ string) int { l.Asked++; return l.Asked }).Volatile(), []string{"changes the state"}},
		"takes": {ask(func(l *loans, book string) bool {
			_, ok := l.Since[book]
			delete(l.Since, book)
			return ok
		}), []string{"changes the state", "true and then false"}},
	} {
		t.Run(name, func(t *testing.T) {
			r := &recorder{TB: t}
			smtest.Check(r, newLoans, drawFrom(lend, c.read))
			wantFailure(t, r, append([]string{`the read ask "`, "CONNECT_SEED="}, c.want...)...)
		})
	}
}

func TestValidReads(t *testing.T) {
	t.Setenv("CONNECT_SEED", "1")
	for name, read := range map[string]bookCommand{
		"deadline": ask(func(l *loans, book string) time.Time { return l.Since[book].Add(time.Hour) }),
		"sorted":   ask(func(l *loans, _ string) []string { return slices.Sorted(maps.Keys(l.Since)) }),
		"a Go map": ask(func(l *loans, _ string) map[string]time.Time { return l.Since }),
		"volatile": ask(func(l *loans, book string) time.Time { return time.Now() }).Volatile(),
		"goroutines and a timeout": ask(func(l *loans, _ string) int {
			var others sync.WaitGroup
			defer others.Wait()
			count := make(chan int, 1)
			others.Go(func() { count <- len(l.Since) })
			select {
			case n := <-count:
				return n
			case <-time.After(time.Hour):
				return -1
			}
		}),
	} {
		t.Run(name, func(t *testing.T) { smtest.Check(t, newLoans, drawFrom(lend, read)) })
	}
}

func TestOnlyReadsAreVolatile(t *testing.T) {
	write := statemachine.Write("lend", func(*loans, statemachine.Meta, string) (bool, error) { return true, nil }).Volatile()
	if _, err := statemachine.NewMachine(newLoans, write); err == nil || !strings.Contains(err.Error(), "only a read") {
		t.Errorf("NewMachine with a volatile write = %v, want an error", err)
	}
}

// TestReadsOnAVirtualClock runs Check where it cannot set the clock. It still finds the other mistakes.
func TestReadsOnAVirtualClock(t *testing.T) {
	t.Setenv("CONNECT_SEED", "1")
	synctest.Test(t, func(t *testing.T) {
		smtest.Check(t, newLoans, drawFrom(lend, ask(func(l *loans, _ string) int { return len(l.Since) })))
		r := &recorder{TB: t}
		smtest.Check(r, newLoans, drawFrom(lend, ask(func(*loans, string) int { return rand.IntN(100) })))
		wantFailure(t, r, "a random number", "cannot control")
	})
}

// A snapshot whose order occasionally varies must not be reported as a change made by a read.
func TestSnapshotOrderIsNotBlamedOnReads(t *testing.T) {
	count := statemachine.Read("count", func(s *shelf, book string) (int, error) { return s.books[book], nil })
	smtest.Check(t, newShelf, func(r *rand.Rand) (statemachine.Request, error) {
		return []bookCommand{shelve, count}[r.IntN(2)].With(string(rune('a' + r.IntN(2))))
	})
}

// calendar is a machine without declarations, like those of server.RESP. Its read uses the clock.
type calendar struct{}

func (calendar) Apply(statemachine.Meta, []byte) ([]byte, error) { return nil, nil }
func (calendar) Query([]byte) ([]byte, error)                    { return json.Marshal(time.Now().Year() < 2100) }
func (calendar) Snapshot(io.Writer) error                        { return nil }
func (calendar) Restore(io.Reader) error                         { return nil }

func TestUntypedReadsMayUseAClock(t *testing.T) {
	t.Setenv("CONNECT_SEED", "1")
	smtest.CheckMachine(t, func([]statemachine.Request) (statemachine.Machine, error) { return calendar{}, nil },
		func(*rand.Rand) (statemachine.Request, error) {
			return statemachine.Request{Command: []byte("year"), IsRead: true}, nil
		})
}

func TestNondeterministicReadsOnDisk(t *testing.T) {
	t.Setenv("CONNECT_SEED", "1")
	bucket := func(tx *bbolt.Tx) *bbolt.Bucket { return tx.Bucket([]byte("loans")) }
	lend := statemachine.Write("lend", func(tx *bbolt.Tx, m statemachine.Meta, book string) (bool, error) {
		return true, bucket(tx).Put([]byte(book), m.Time.AddDate(0, 0, 14).AppendFormat(nil, time.DateOnly))
	})
	for name, c := range map[string]struct {
		read bookCommand
		want []string
	}{
		"clock": {statemachine.Read("due", func(tx *bbolt.Tx, book string) (bool, error) {
			return string(bucket(tx).Get([]byte(book))) < time.Now().Format(time.DateOnly), nil
		}), []string{`the read due "`, "time.Now"}},
		"write": {statemachine.Read("visit", func(tx *bbolt.Tx, _ string) (uint64, error) { return bucket(tx).NextSequence() }),
			[]string{`the read visit "`, "changes the state"}},
		"volatile": {statemachine.Read("now", func(*bbolt.Tx, string) (time.Time, error) { return time.Now(), nil }).Volatile(), nil},
	} {
		t.Run(name, func(t *testing.T) {
			r := &recorder{TB: t}
			smtest.CheckDurable(r, bolt.Buckets("loans"), drawFrom(lend, c.read))
			wantFailure(t, r, c.want...)
		})
	}
}
