package smtest_test

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/bbolt"

	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/bolt"
	"github.com/connectraft/connect/statemachine/smtest"
)

// wantHistory runs History, and expects a failure that contains the texts, or none if there are none.
func wantHistory(t *testing.T, service server.Service, draw smtest.Draw, texts ...string) {
	t.Helper()
	r := &recorder{TB: t}
	smtest.History(r, service, draw)
	wantFailure(t, r, texts...)
}

type smallAmount int

func (a smallAmount) Validate() error {
	if a > 5 {
		return errors.New("too large")
	}
	return nil
}

// deposit returns a write with one limit for each version.
func deposit[A ~int](failure error, limits ...A) *statemachine.Command[*int, A, int] {
	return statemachine.Write("deposit", func(sum *int, m statemachine.Meta, amount A) (int, error) {
		if amount > limits[m.Version-1] {
			return 0, failure
		}
		*sum += int(amount)
		return *sum, nil
	})
}

func account(commands ...statemachine.On[*int]) server.Service {
	return server.Typed(func() *int { return new(int) }, commands...)
}

func TestHistoryAcrossReleases(t *testing.T) {
	t.Chdir(t.TempDir())
	errLimit := statemachine.NewError("LIMIT", "over the limit")
	first := deposit(errLimit, 8)
	draw := func(r *rand.Rand) (statemachine.Request, error) { return first.With(r.IntN(10)) }
	wantHistory(t, account(first), draw, "v1.jsonl. Commit the file")
	wantHistory(t, account(first), draw)
	wantHistory(t, account(deposit[smallAmount](statemachine.NewError("LIMIT", "reworded"), 8)), draw)
	wantHistory(t, account(deposit(errors.New("no code"), 8)), draw, `"error":"ERR"`)
	wantHistory(t, account(deposit(errLimit, 7)), draw, "deposit 8 in version 1", "Upgrade(2, …)")

	// A new read is recorded. Old commands are replayed although draw no longer generates them.
	balance := statemachine.Read("balance", func(sum *int, _ struct{}) (int, error) { return *sum, nil })
	drawBalance := func(*rand.Rand) (statemachine.Request, error) { return balance.With(struct{}{}) }
	wantHistory(t, account(first, balance), drawBalance, "Commit the file")
	wantHistory(t, account(first, balance), drawBalance)
	wantHistory(t, account(balance), drawBalance, `does not support command "deposit"`)
	wantHistory(t, account(first, statemachine.Read("balance", func(*int, struct{}) (int, error) { return 1, nil })), draw, "only this read")

	double := statemachine.Upgrade(2, func(sum *int, _ statemachine.Meta) error { *sum *= 2; return nil })
	wantHistory(t, account(deposit(errLimit, 7, 7), double), draw, "in version 1")
	wantHistory(t, account(deposit(errLimit, 8, 7), double), draw, "v2.jsonl. Commit the file")
	wantHistory(t, account(deposit(errLimit, 8, 7), double), draw)
	wantHistory(t, account(deposit(errLimit, 8, 7), statemachine.Upgrade[*int](2, nil)), draw, "in version 2")
	wantHistory(t, account(first), draw, "no longer declares")
	wantHistory(t, account(deposit(errLimit, 0, 7), statemachine.Oldest[*int](2)), draw)
	wantHistory(t, account(deposit(errLimit, 0, 6), statemachine.Oldest[*int](2)), draw, "Upgrade(3, …)")

	for content, want := range map[string]string{"": "Commit the file", "\n{}": "v1.jsonl:2: malformed"} {
		if err := os.WriteFile("testdata/"+t.Name()+"/v1.jsonl", []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		wantHistory(t, account(deposit(errLimit, 8, 7), double), draw, want)
	}
}

func respondWith[R any](response R) *statemachine.Command[*int, int, R] {
	return statemachine.Write("get", func(*int, statemachine.Meta, int) (R, error) { return response, nil })
}

func TestHistoryIgnoresOnlyAddedFields(t *testing.T) {
	t.Chdir(t.TempDir())
	type old struct {
		Count int `json:",omitempty"`
		ID    int64
	}
	type extended struct{ Count, ID, Added int64 }
	const id = 1 << 60
	first := respondWith(map[string]old{"a": {0, id}})
	draw := func(*rand.Rand) (statemachine.Request, error) { return first.With(0) }
	wantHistory(t, account(first), draw, "Commit the file")
	wantHistory(t, account(respondWith(map[string]extended{"a": {0, id, 1}})), draw)
	for _, changed := range []map[string]old{{"a": {1, id}}, {"a": {0, id + 1}}, {"a": {0, id}, "b": {}}, {}} {
		wantHistory(t, account(respondWith(changed)), draw, "has changed")
	}
}

func TestHistoryOfTimersAndEffects(t *testing.T) {
	t.Chdir(t.TempDir())
	service := func(timer, effect statemachine.On[*rentals]) server.Service {
		return server.Typed(newRentals, rent, rental, timer, effect)
	}
	wantHistory(t, service(endRental, bill), drawRental, "Commit the file")
	wantHistory(t, service(endRental, bill), drawRental)
	otherArgs := statemachine.Timer("end", endsOf, func(s *rentals, m statemachine.Meta, id int) {
		s.Status.Set(id, "ended "+m.Time.Format(time.Kitchen))
		s.Bills.Add(m, -id)
	})
	wantHistory(t, service(otherArgs, bill), drawRental, `["bill",-1]`)
	otherHandler := statemachine.Effect("bill", billsOf, func(*rentals, statemachine.Meta, int, string, error) {})
	wantHistory(t, service(endRental, otherHandler), drawRental, "has changed")
}

func TestHistoryOnDisk(t *testing.T) {
	t.Chdir(t.TempDir())
	next := func(offset uint64) *statemachine.Command[*bbolt.Tx, int, uint64] {
		return statemachine.Write("next", func(tx *bbolt.Tx, _ statemachine.Meta, _ int) (uint64, error) {
			n, err := tx.Bucket([]byte("ids")).NextSequence()
			return n + offset, err
		})
	}
	first, version2 := next(0), statemachine.Upgrade[*bbolt.Tx](2, nil)
	draw := func(*rand.Rand) (statemachine.Request, error) { return first.With(0) }
	wantHistory(t, server.OnDisk(bolt.Buckets("ids"), first, version2), draw, "v1.jsonl", "v2.jsonl")
	wantHistory(t, server.OnDisk(bolt.Buckets("ids"), first, version2), draw)
	wantHistory(t, server.OnDisk(bolt.Buckets("ids"), next(1), version2), draw, "has changed")
}

// manyWrites returns the writes w0, w1 and so on, and a generator. The write with the number rejected always fails.
func manyWrites(count, rejected int) (declared []statemachine.On[*int], draw smtest.Draw) {
	var writes []*statemachine.Command[*int, int, int]
	for i := range count {
		write := statemachine.Write(fmt.Sprint("w", i), func(_ *int, _ statemachine.Meta, n int) (int, error) {
			if i == rejected {
				return 0, errors.New("rejected")
			}
			return n, nil
		})
		writes, declared = append(writes, write), append(declared, write)
	}
	return declared, func(r *rand.Rand) (statemachine.Request, error) { return writes[r.IntN(count)].With(r.IntN(1000)) }
}

// recordedRuns returns the runs of version 1.
func recordedRuns(t *testing.T) []string {
	t.Helper()
	text, err := os.ReadFile("testdata/" + t.Name() + "/v1.jsonl")
	if err != nil {
		t.Fatal(err)
	}
	return strings.Split(string(text), "\n\n")
}

func TestHistoryAddsRunsForRareWrites(t *testing.T) {
	t.Chdir(t.TempDir())
	writes, draw := manyWrites(48, -1)
	service := account(writes...)
	wantHistory(t, service, draw, "Commit the file")
	runs := recordedRuns(t)
	fewest := func(runs []string) int {
		text, count := strings.Join(runs, ""), math.MaxInt
		for i := range 48 {
			count = min(count, strings.Count(text, fmt.Sprintf(`"write":"w%d"`, i)))
		}
		return count
	}
	if got, before := fewest(runs), fewest(runs[:len(runs)-1]); got < 20 || before >= 20 {
		t.Fatalf("the rarest write succeeds %d times in %d runs, and %d times without the last; want it to reach 20 there", got, len(runs), before)
	}

	// The recorded lines count, so a new read needs only one run.
	size := statemachine.Read("size", func(*int, int) (int, error) { return 0, nil })
	wantHistory(t, account(append(writes, size)...), func(*rand.Rand) (statemachine.Request, error) { return size.With(0) },
		"Commit the file")
	if got := len(recordedRuns(t)); got != len(runs)+1 {
		t.Errorf("got %d runs after adding a read, want %d", got, len(runs)+1)
	}
}

// Earlier releases recorded one run for any service.
func TestShortHistoryStaysUnchanged(t *testing.T) {
	t.Chdir(t.TempDir())
	writes, draw := manyWrites(48, -1)
	service := account(writes...)
	wantHistory(t, service, draw, "Commit the file")
	short := recordedRuns(t)[:1]
	if err := os.WriteFile("testdata/"+t.Name()+"/v1.jsonl", []byte(short[0]), 0o600); err != nil {
		t.Fatal(err)
	}
	wantHistory(t, service, draw)
	if got := recordedRuns(t); !slices.Equal(got, short) {
		t.Errorf("got %d runs, want the recorded one", len(got))
	}

	t.Run("the manual's second test", func(t *testing.T) {
		wantHistory(t, service, func(r *rand.Rand) (statemachine.Request, error) { r.Uint64(); return draw(r) }, "Commit the file")
		if got := recordedRuns(t); len(got) < 2 || got[0] == short[0] {
			t.Errorf("got %d runs, want several new ones", len(got))
		}
	})
}

func TestHistoryLimitsItsRuns(t *testing.T) {
	t.Chdir(t.TempDir())
	writes, draw := manyWrites(16, -1)
	service := account(writes...)
	rarely := func(r *rand.Rand) (statemachine.Request, error) {
		if r.IntN(10) > 0 {
			return statemachine.Request{}, errors.New("skipped")
		}
		return draw(r)
	}
	wantHistory(t, service, rarely, "Commit the file")
	if got := len(recordedRuns(t)); got != 2 {
		t.Errorf("got %d runs for 16 declarations, want 2", got)
	}
}

func TestHistoryLogsWritesThatNeverSucceed(t *testing.T) {
	t.Chdir(t.TempDir())
	writes, draw := manyWrites(4, 2)
	r := &recorder{TB: t}
	smtest.History(r, account(append(writes, idleReads(20)...)...), draw)
	if want := "cannot protect them: w2. "; !strings.Contains(r.log, want) {
		t.Errorf("got the log %q, want %q", r.log, want)
	}
	if got := len(recordedRuns(t)); got != 1 {
		t.Errorf("got %d runs, want 1, because more would not help", got)
	}
}

func idleReads(count int) (reads []statemachine.On[*int]) {
	for i := range count {
		reads = append(reads, statemachine.Read(fmt.Sprint("r", i), func(*int, int) (int, error) { return 0, nil }))
	}
	return reads
}

func TestHistoryNamesChangedTypeOfAnotherModule(t *testing.T) {
	t.Chdir(t.TempDir())
	type earlier struct{ BranchOverflowN, BranchPageN int }
	service, draw := storing[earlier]()
	wantHistory(t, service, draw, "Commit the file")
	service, draw = storing[bbolt.BucketStats]()
	wantHistory(t, service, draw, "bbolt.BucketStats belongs to another module", "docs/state-rules.md")
	service, draw = storing[struct{ BranchPageN, BranchOverflowN int }]()
	wantHistory(t, service, draw, "Add fields only at the end")
}

// storing returns a service whose state has a field of type V, and a generator.
func storing[V any]() (server.Service, smtest.Draw) {
	type state struct{ Value V }
	touch := statemachine.Write("touch", func(*state, statemachine.Meta, int) (int, error) { return 0, nil })
	return server.Typed(func() *state { return new(state) }, touch), func(*rand.Rand) (statemachine.Request, error) { return touch.With(0) }
}

// pushes returns a service with one write, which calls change.
func pushes[S any](change func(*S, statemachine.Meta), more ...statemachine.On[*S]) (server.Service, smtest.Draw) {
	push := statemachine.Write("push", func(s *S, m statemachine.Meta, _ int) (bool, error) {
		change(s, m)
		return true, nil
	})
	draw := func(r *rand.Rand) (statemachine.Request, error) { return push.With(r.IntN(10)) }
	return server.Typed(func() *S { return new(S) }, append(more, push)...), draw
}

func TestHistoryRejectsAnOldCommandThatFillsANewField(t *testing.T) {
	t.Chdir(t.TempDir())
	type (
		before struct{ Jobs int }
		after  struct {
			Jobs, Pushed int
			Seen         map[int]bool
		}
	)
	service, draw := pushes(func(s *before, _ statemachine.Meta) { s.Jobs++ })
	wantHistory(t, service, draw, "Commit the file")

	undeclared, draw := pushes(func(s *after, _ statemachine.Meta) { s.Jobs++; s.Pushed++ })
	wantHistory(t, undeclared, draw, "fills the new fields", ".Pushed", "Upgrade(2, …)")

	// This run adds the fields to types.json, which must not hide a later edit.
	service, _ = pushes(func(s *after, _ statemachine.Meta) { s.Jobs++; s.Seen = map[int]bool{} })
	wantHistory(t, service, draw)
	wantHistory(t, undeclared, draw, "fills the new fields")

	service, _ = pushes(func(s *after, m statemachine.Meta) {
		s.Jobs++
		s.Pushed += m.Version - 1
	}, statemachine.Upgrade[*after](2, nil))
	wantHistory(t, service, draw, "v2.jsonl. Commit the file")
	wantHistory(t, service, draw)

	// The behavior was never deployed, so the user deletes its files.
	dir := "testdata/" + t.Name()
	if err := errors.Join(os.Remove(dir+"/v1.jsonl"), os.Remove(dir+"/v2.jsonl")); err != nil {
		t.Fatal(err)
	}
	wantHistory(t, undeclared, draw, "Commit the file")
	wantHistory(t, undeclared, draw)
}
