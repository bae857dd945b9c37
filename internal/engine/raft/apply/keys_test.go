package apply_test

import (
	"bytes"
	"encoding/binary"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/internal/engine/idempotency"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/replica"
	"github.com/connectraft/connect/internal/engine/rollout"
)

// keyed returns a write whose fingerprint is the start of its data.
func keyed(id int, data string, keepFrom uint64) replica.Command {
	key := &idempotency.Key{KeepFrom: keepFrom}
	binary.PutVarint(key.ID[:], int64(id))
	key.Canonical = key.ID
	copy(key.Fingerprint[:], data)
	return replica.Command{Key: key, Data: []byte(data)}
}

func TestKeyedWrites(t *testing.T) {
	s, l := initializedState(&tape{})
	largest := strings.Repeat("x", 64<<10-len("2:"))
	for i, step := range []struct {
		after   time.Duration
		command replica.Command
		want    answer
	}{
		{0, keyed(1, "a", 0), answer{text: "1:a"}},
		{0, keyed(1, "b", 0), answer{refusal: idempotency.ErrKeyReused}},
		{0, keyed(2, largest, 0), answer{text: "2:" + largest}},
		{0, keyed(2, largest, 0), answer{text: "2:" + largest}},
		{0, keyed(3, largest+"x", 0), answer{text: "3:x" + largest}},
		{0, keyed(3, largest+"x", 0), answer{refusal: idempotency.ErrResponseGone}},
		{24 * time.Hour, keyed(1, "a", 0), answer{text: "1:a"}},
		{1, keyed(1, "b", 0), answer{text: "4:b"}},
	} {
		if size := len(replica.AppendCommand(nil, step.command)); size != step.command.Size() {
			t.Errorf("step %d: Size is %d, want %d", i, step.command.Size(), size)
		}
		l.clock += int64(step.after)
		if got := run(t, s, l.entry(step.command))[0]; got != step.want {
			t.Fatalf("step %d: got %.20q, %v, want %.20q, %v", i, got.text, got.refusal, step.want.text, step.want.refusal)
		}
		// Continue as a cluster that was restored from a backup.
		var snapshot, copied bytes.Buffer
		must(t, s.Snapshot(&snapshot))
		must(t, apply.CopyForNew(&copied, &snapshot, s.Index(), beginning.Members, 0))
		must(t, s.Restore(s.Position(), &copied))
	}
}

// fixedResponse is a machine that counts its commands and supports concurrent snapshots.
type fixedResponse struct {
	tape
	response []byte
	applied  int
}

func (m *fixedResponse) Apply(contract.Meta, []byte) ([]byte, error) {
	m.applied++
	return m.response, nil
}

func (m *fixedResponse) Freeze() func(io.Writer) error { return m.Snapshot }

// A full idempotency key table rejects new keys until its oldest key is five minutes old.
// The follower runs a binary with smaller responses, and must still apply the same writes as the leader.
func TestKeyTableLimit(t *testing.T) {
	large, empty := &fixedResponse{response: make([]byte, 64<<10-128)}, &fixedResponse{}
	leader, l := initializedState(large)
	follower, _ := initializedState(empty)
	expect := func(id int, rejection error, applied int) {
		t.Helper()
		c := keyed(id, "", 0)
		c.Key.KeepFrom = uint64(max(1, large.applied-1023)) // as a leader below format level 6 sets it
		e := l.entry(c)
		must(t, leader.ApplyEntry(e, nil, nil))
		if got := run(t, follower, e)[0].refusal; got != rejection || large.applied != applied || empty.applied != applied {
			t.Fatalf("key %d: got %v after %d and %d writes, want %v after %d", id, got, large.applied, empty.applied, rejection, applied)
		}
	}
	for id := 1; id <= 1025; id++ { // the last key exceeds the limit
		expect(id, nil, id)
	}
	l.clock += int64(5*time.Minute - 1)
	expect(2000, idempotency.ErrKeyLimit, 1025)
	expect(1, nil, 1025)
	l.clock++
	expect(2000, nil, 1026) // evicts only key 1
	expect(2, nil, 1026)
	expect(1, nil, 1027)
}

func TestFrozenKeysIgnoreLaterWrites(t *testing.T) {
	s, l := initializedState(&fixedResponse{})
	run(t, s, l.entry(keyed(1, "", 0), keyed(2, "", 0)))
	var want, concurrent, later bytes.Buffer
	must(t, s.Snapshot(&want))
	writeConcurrently, writeLater, done := s.Capture(nil).Write, s.Capture(nil).Write, make(chan error)
	go func() { done <- writeConcurrently(&concurrent) }()
	l.clock += int64(time.Hour)
	run(t, s, l.entry(keyed(3, "", 2)))
	must(t, <-done)
	must(t, writeLater(&later))
	if concurrent.String() != want.String() || later.String() != want.String() {
		t.Errorf("got %q and %q, want %q", &concurrent, &later, &want)
	}
}

// An on-disk replica that restarts and installs snapshots has the same keys as an in-memory replica.
func TestKeysOnDisk(t *testing.T) {
	r, d := rand.New(rand.NewPCG(1, 2)), &disk{}
	inMemory, l := initializedState(&tape{})
	onDisk, _ := initializedState(&durableTape{disk: d})
	for step := range uint64(500) {
		l.clock += r.Int64N(int64(48*time.Hour)) >> r.IntN(16)
		e := l.entry(prepared(inMemory, 1000, idempotency.User(r.IntN(3)), keyed(r.IntN(20), "a", 0)))
		if want, got := run(t, inMemory, e), run(t, onDisk, e); !slices.Equal(got, want) {
			t.Fatalf("step %d: got %v, want %v", step, got, want)
		}
		switch r.IntN(8) {
		case 0:
			onDisk = restored(t, inMemory, &durableTape{disk: d})
		case 1:
			must(t, onDisk.Commit())
		case 2:
			must(t, onDisk.Commit())
			onDisk = reopen(t, d)
		}
		sameState(t, step, inMemory, onDisk)
	}
	l.clock += int64(25 * time.Hour)
	run(t, onDisk, l.entry())
	must(t, onDisk.Commit())
	if s := restored(t, reopen(t, d), &tape{}); s.Format() != rollout.Format06 {
		t.Error("after all keys expired, the state no longer records that the group has used keys and envelopes")
	}
}

// BenchmarkFreezeWithKeys measures how long a snapshot of a full key table pauses writes.
func BenchmarkFreezeWithKeys(b *testing.B) {
	s, l := initializedState(&fixedResponse{})
	for id := range 64 << 20 / 128 {
		if err := s.ApplyEntry(l.entry(keyed(id, "", 0)), nil, nil); err != nil {
			b.Fatal(err)
		}
	}
	for b.Loop() {
		s.Capture(nil)
	}
}
