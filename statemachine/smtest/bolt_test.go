package smtest_test

import (
	"math/rand/v2"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/bolt"
	"github.com/connectraft/connect/statemachine/smtest"
)

type jobQueue struct{ name []byte }

func (q jobQueue) size(tx *bbolt.Tx, _ struct{}) (int, error) {
	return tx.Bucket(q.name).Stats().KeyN, nil
}

func newestJob(tx *bbolt.Tx) []byte {
	key, _ := tx.Bucket([]byte("jobs")).Cursor().Last()
	return key
}

func TestUnsafeBoltCallsAreReportedBeforeCommandsRun(t *testing.T) {
	fulltest.Only(t)
	ran := false
	// This command has the same name as the next one, but is not part of the test.
	_ = statemachine.Write("push", func(tx *bbolt.Tx, _ statemachine.Meta, _ struct{}) (int, error) { return tx.ID(), nil })
	push := statemachine.Write("push", func(tx *bbolt.Tx, _ statemachine.Meta, _ struct{}) ([]byte, error) {
		ran = true
		return newestJob(tx), nil
	})
	trim := statemachine.Write("trim", func(tx *bbolt.Tx, _ statemachine.Meta, _ struct{}) ([]byte, error) {
		previous := tx.Bucket([]byte("jobs")).Cursor().Prev
		key, _ := previous()
		return key, tx.MoveBucket(key, nil, nil)
	})
	size := statemachine.Read("size", jobQueue{[]byte("jobs")}.size)
	r := &recorder{TB: t}
	smtest.CheckDurable(r, bolt.Buckets("jobs"), func(r *rand.Rand) (statemachine.Request, error) {
		commands := []func(struct{}) (statemachine.Request, error){push.With, trim.With, size.With}
		return commands[r.IntN(len(commands))](struct{}{})
	})
	wantFailure(t, r, "bolt_test.go:22: Cursor.Last", `"push" -> newestJob`, "bolt.Last", "bolt_test.go:36: Cursor.Prev", "bolt.Descend",
		"bolt_test.go:38: Tx.MoveBucket", "bolt.MoveBucket", "bolt_test.go:18: Bucket.Stats", "Inspect().KeyN")
	if ran {
		t.Error("a command ran before the report")
	}
}

func TestUnsafeBoltCallIsReportedInDependentCommand(t *testing.T) {
	fulltest.Only(t)
	push := statemachine.Write("push", func(tx *bbolt.Tx, _ statemachine.Meta, _ struct{}) (uint64, error) {
		return tx.Bucket([]byte("jobs")).NextSequence()
	})
	peek := statemachine.Read("peek", func(tx *bbolt.Tx, _ struct{}) ([]byte, error) { return newestJob(tx), nil })
	r := &recorder{TB: t}
	smtest.CheckDurable(r, bolt.Buckets("jobs"), func(r *rand.Rand) (statemachine.Request, error) {
		if _, ok := smtest.Earlier(r, push); ok {
			return peek.With(struct{}{})
		}
		return push.With(struct{}{})
	})
	wantFailure(t, r, "Cursor.Last", `"peek" -> newestJob`)
}

func TestCheckDurableActivatesVersions(t *testing.T) {
	fulltest.Only(t)
	t.Setenv("CONNECT_SEED", "1")
	enqueue := statemachine.Write("enqueue", func(tx *bbolt.Tx, m statemachine.Meta, _ struct{}) (uint64, error) {
		if m.Version < 2 {
			return 0, statemachine.NewError("TOOEARLY", "enqueue needs version 2")
		}
		return tx.Bucket([]byte("jobs")).NextSequence()
	})
	smtest.Declare(t, statemachine.Upgrade[*bbolt.Tx](2, nil))
	hasSucceeded := false
	smtest.CheckDurable(t, bolt.Buckets("jobs"), func(r *rand.Rand) (statemachine.Request, error) {
		_, hasSucceeded = smtest.Earlier(r, enqueue)
		return enqueue.With(struct{}{})
	})
	if !hasSucceeded {
		t.Error("version 2 was never activated")
	}
}
