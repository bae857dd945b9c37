package smtest_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/bolt"
	"github.com/connectraft/connect/statemachine/smtest"
)

type invalid struct{ Max int }

func (invalid) Validate() error { return errors.New("want a maximum\x1b[2J") }

func TestNeverAppliedCommandIsReported(t *testing.T) {
	smtest.OneProcess(t)
	add := statemachine.Write("add", func(*shelf, meta, invalid) (int, error) { return 0, nil })
	draw := func(r *rand.Rand) (statemachine.Request, error) {
		if r.IntN(2) == 0 {
			return add.With(invalid{})
		}
		return drawBook(r)
	}
	r := &recorder{TB: t}
	smtest.Check(r, newShelf, draw)
	wantFailure(t, r, "add (tally_test.go:", "never applied", `want a maximum\x1b`)
	if !regexp.MustCompile(`add +0 +0 +\d{4,5} +skipped: \d+ "want a maximum.*\nshelve +\d{4,5} +0 +0`).MatchString(r.log) {
		t.Errorf("the log lacks the counts:\n%s", r.log)
	}
	smtest.Exempt(t, "add")
	t.Run("exempt", func(t *testing.T) { smtest.Check(t, newShelf, draw) })
}

func TestReservedErrorCodeIsReported(t *testing.T) {
	smtest.OneProcess(t)
	buy := statemachine.Write("buy", func(*shelf, meta, int) (int, error) { return 0, statemachine.NewError("CLOSED", "shut") })
	r := &recorder{TB: t}
	smtest.Check(r, newShelf, func(*rand.Rand) (statemachine.Request, error) { return buy.With(1) })
	wantFailure(t, r, "buy (tally_test.go:", "error code CLOSED", "Choose another code")
}

// TestEarlier uses Earlier to redeem a token from a previous response. Check fails unless redeem is applied.
func TestEarlier(t *testing.T) {
	fulltest.Only(t)
	issue := statemachine.Write("issue", func(d *desk, m meta, _ struct{}) (string, error) {
		token := fmt.Sprint(m.Time, len(d.Counts)) // the commands of a batch have the same time
		d.Counts[token]++
		return token, nil
	})
	redeem := statemachine.Write("redeem", func(d *desk, _ meta, token string) (bool, error) {
		if d.Counts[token] == 0 {
			return false, errNo
		}
		delete(d.Counts, token)
		return true, nil
	})
	draw := func(r *rand.Rand) (statemachine.Request, error) {
		if token, ok := smtest.Earlier(r, issue); ok && r.IntN(3) > 0 {
			return redeem.With(token)
		}
		return issue.With(struct{}{})
	}
	r := &recorder{TB: t}
	smtest.Check(r, newDesk, draw)
	wantFailure(t, r)
	if !regexp.MustCompile(`redeem +\d{4} +\d{4} +0 +rejected: \d+ "NO not now"`).MatchString(r.log) {
		t.Errorf("the log does not show both applied and rejected calls of redeem:\n%s", r.log)
	}
	t.Setenv("CONNECT_SEED", "1")
	smtest.Simulate(t, server.Typed(newDesk, issue, redeem), draw)
}

func TestEarlierOnDisk(t *testing.T) {
	t.Setenv("CONNECT_SEED", "1")
	next := statemachine.Write("next", func(tx *bbolt.Tx, _ meta, after uint64) (uint64, error) {
		n, err := tx.Bucket([]byte("ids")).NextSequence()
		return n + after%7, err
	})
	smtest.CheckDurable(t, bolt.Buckets("ids"), func(r *rand.Rand) (statemachine.Request, error) {
		after, _ := smtest.Earlier(r, next)
		return next.With(after)
	})
}
