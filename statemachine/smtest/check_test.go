package smtest_test

import (
	"cmp"
	"encoding/gob"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/smtest"
)

// queue is a state with a bug that the test selects.
type queue struct {
	Items   map[string]time.Time
	Taken   int
	mistake string
	reads   int
}

func newQueue(mistake string) func() *queue {
	return func() *queue { return &queue{Items: map[string]time.Time{}, mistake: mistake} }
}

func (q *queue) put(m statemachine.Meta, name string) (time.Time, error) {
	at := m.Time
	if q.mistake == "clock" {
		at = time.Now()
	}
	q.Items[name] = at
	return at, nil
}

// take removes the oldest item.
func (q *queue) take(statemachine.Meta, struct{}) (string, error) {
	first := ""
	for name, at := range q.Items {
		if first == "" || cmp.Or(at.Compare(q.Items[first]), cmp.Compare(name, first)) < 0 {
			first = name
		}
		if q.mistake == "map" {
			break
		}
	}
	delete(q.Items, first)
	q.Taken++
	return fmt.Sprint(first, q.Taken, q.reads), nil
}

func (q *queue) has(name string) (bool, error) {
	if q.mistake == "read" {
		q.reads++
	}
	_, ok := q.Items[name]
	return ok, nil
}

func (q *queue) Snapshot(w io.Writer) error { return json.NewEncoder(w).Encode(q) }

func (q *queue) Restore(r io.Reader) error {
	err := json.NewDecoder(r).Decode(q)
	if q.mistake == "snapshot" {
		q.Taken = 0
	}
	return err
}

var (
	put  = statemachine.Write("put", (*queue).put)
	take = statemachine.Write("take", (*queue).take)
	has  = statemachine.Read("has", (*queue).has)
)

func drawQueue(r *rand.Rand) (statemachine.Request, error) {
	name := string(rune('a' + r.IntN(20)))
	switch r.IntN(3) {
	case 0:
		return take.With(struct{}{})
	case 1:
		return has.With(name)
	}
	return put.With(name)
}

// recorder is a testing.TB that records failures and logs instead of reporting them.
type recorder struct {
	testing.TB
	failures []string
	log      string
}

func (r *recorder) Logf(format string, args ...any) { r.log += fmt.Sprintf(format, args...) + "\n" }

func (r *recorder) Errorf(format string, args ...any) {
	r.failures = append(r.failures, fmt.Sprintf(format, args...))
}

// TestCheck verifies that Check detects each common bug, and accepts a correct state.
func TestCheck(t *testing.T) {
	smtest.OneProcess(t)
	for mistake, want := range map[string]string{
		"":         "",
		"clock":    "The likely cause is the clock",
		"map":      "the order of a Go map (range Items at check_test.go:",
		"snapshot": "differs from the original: state.Taken is 0 vs.",
		"read":     "changes a field that is not in the snapshot (new vs. old value): state.reads is",
	} {
		r := &recorder{TB: t}
		smtest.Check(r, newQueue(mistake), drawQueue)
		switch {
		case want == "" && len(r.failures) > 0:
			t.Errorf("no mistake: %s", r.failures)
		case want != "" && (len(r.failures) != 1 || !strings.Contains(r.failures[0], want) ||
			!strings.Contains(r.failures[0], "CONNECT_SEED=")):
			t.Errorf("%s: %q, want %q", mistake, r.failures, want)
		default:
			t.Logf("%s: %s", mistake, r.failures)
		}
	}
}

// shelf encodes its map with gob, so the order of entries varies between snapshots.
type shelf struct{ books map[string]int }

func (s *shelf) Snapshot(w io.Writer) error { return gob.NewEncoder(w).Encode(s.books) }
func (s *shelf) Restore(r io.Reader) error  { return gob.NewDecoder(r).Decode(&s.books) }

func newShelf() *shelf { return &shelf{map[string]int{}} }

var shelve = statemachine.Write("shelve", func(s *shelf, _ statemachine.Meta, book string) (int, error) {
	s.books[book]++
	return s.books[book], nil
})

func drawBook(r *rand.Rand) (statemachine.Request, error) {
	return shelve.With(string(rune('a' + r.IntN(3))))
}

// Equal states may have different snapshot bytes.
func TestUnorderedSnapshotsAreAccepted(t *testing.T) {
	fulltest.Only(t)
	smtest.Check(t, newShelf, drawBook)
	smtest.Simulate(t, server.Typed(newShelf, shelve), drawBook)
}
