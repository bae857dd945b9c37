package smtest_test

import (
	"errors"
	"math/rand/v2"
	"os"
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
