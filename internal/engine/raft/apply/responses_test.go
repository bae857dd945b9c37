package apply_test

import (
	"bytes"
	"errors"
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
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/proctest"
)

var activate14 = replica.Command{System: true, Data: apply.ActivateFormat(rollout.Format14)}

// echo responds with the command, so a command that starts with "-" fails.
type echo struct{ durableTape }

func (m *echo) Apply(meta contract.Meta, command []byte) ([]byte, error) {
	_, err := m.durableTape.Apply(meta, nil)
	return command, err
}

func newEcho(d *disk) *echo { return &echo{durableTape{disk: d}} }

// load is a leader whose clients send keyed writes with consecutive IDs.
type load struct {
	*apply.State
	log     *log
	machine *fixedResponse
	limit   int64
	sent    int
}

func newLoad(t *testing.T, limit int64, responseBytes int) *load {
	w := &load{machine: &fixedResponse{response: make([]byte, responseBytes)}, limit: limit}
	w.State, w.log = initializedState(w.machine)
	run(t, w.State, w.log.entry(activate14))
	return w
}

// send applies entries of batch writes, one for each period. No write may be rejected.
func (w *load) send(t *testing.T, entries, batch int, period time.Duration, user func() idempotency.User) {
	t.Helper()
	for range entries {
		w.log.clock += int64(period)
		commands := make([]replica.Command, batch)
		for i := range commands {
			commands[i] = prepared(w.State, w.limit, user(), keyed(w.sent, "", 0))
			w.sent++
		}
		if slices.ContainsFunc(run(t, w.State, w.log.entry(commands...)), isRejected) {
			t.Fatalf("a write was rejected after %d, at %+v", w.sent, w.TableUsage())
		}
	}
}

func onlyAnn() idempotency.User { return ann }

// retry returns the rejection of a repeated write, and whether the write was applied again.
func (w *load) retry(t *testing.T, user idempotency.User, id int) (isApplied bool, rejection error) {
	c, before := keyed(id, "", 0), w.machine.applied
	c.Envelope = &replica.Envelope{User: user}
	rejection = run(t, w.State, w.log.entry(c))[0].refusal
	return w.machine.applied > before, rejection
}

func TestRecentKeysCanUseTheWholeBudget(t *testing.T) {
	for _, limit := range []int64{8 << 30 / 10, 0} { // 0 stands for a node without a memory limit
		newLoad(t, limit, 8000).send(t, 100, 100, time.Second, onlyAnn)
	}
}

func TestKeysWithoutAMemoryLimitShareOneBudget(t *testing.T) {
	for _, c := range []struct{ groups, othersMiB, wantMiB int64 }{
		{1, 0, 256}, {4, 100, 156}, {24, 0, 256}, {24, 1400, 136}, {24, 1536, 64}, {1000, 0, 256},
	} {
		others := apply.TableUsage{Keys: apply.Usage{Recent: c.othersMiB << 20}}
		got := apply.Budget{Groups: c.groups, Others: others}.Limits(apply.TableUsage{}).Keys
		if got.Recent != c.wantMiB<<20 || got.Old > 256<<20 {
			t.Errorf("%+v: got the limits %+v", c, got)
		}
	}
}

// The budget is that of a node with 8 GiB. The test needs a heap of more than 1 GiB.
func TestFiveThousandKeysPerSecond(t *testing.T) {
	proctest.Long(t)
	w := newLoad(t, 8<<30/10, 150)
	w.send(t, 10*60*50, 100, time.Second/50, onlyAnn)
	if isApplied, rejection := w.retry(t, ann, 0); isApplied || rejection != nil {
		t.Errorf("retry of the first write: applied again: %v, rejection %v", isApplied, rejection)
	}
}

func TestResponsesAreEvictedBeforeKeys(t *testing.T) {
	const limit, keyBytes, bareMax = 1 << 20, 1024, 1 << 20 / 2 / 128
	w := newLoad(t, limit, keyBytes-128)
	w.send(t, 1, 1, 0, func() idempotency.User { return bob })
	expect := func(user idempotency.User, id int, wantsApplied bool, want error) {
		t.Helper()
		if isApplied, got := w.retry(t, user, id); isApplied != wantsApplied || got != want {
			t.Errorf("key %d of %d: applied again: %v, rejection %v; want %v, %v",
				id, w.sent, isApplied, got, wantsApplied, want)
		}
		if _, keys := w.TableBytes(); keys < limit*99/100 || keys > limit*101/100 {
			t.Errorf("the keys take %d bytes, want about %d", keys, limit)
		}
	}

	w.send(t, 2000, 2, 4*time.Second, onlyAnn) // four times as many responses as fit
	expect(ann, 1, false, idempotency.ErrResponseGone)
	if age := time.Duration(w.log.clock - w.OldestKey()); age != 1999*4*time.Second {
		t.Errorf("the oldest key has the age %v, want that of Ann's first", age)
	}

	// Each half of the budget is now full.
	w.send(t, 2000, 2, 4*time.Second, onlyAnn)
	const responses = limit / 2 / keyBytes
	expect(bob, 0, false, nil)
	expect(ann, w.sent-responses*97/100, false, nil)
	expect(ann, w.sent-responses*103/100, false, idempotency.ErrResponseGone)
	expect(ann, w.sent-responses-bareMax*97/100, false, idempotency.ErrResponseGone)
	expect(ann, w.sent-responses-bareMax*103/100, true, nil)
}

// The memory of users counts too, and it does not shrink when a response is evicted.
func TestBareKeysOfManyUsersAreBounded(t *testing.T) {
	const limit = 100 << 10
	for _, responseBytes := range []int{0, 1000} {
		w := newLoad(t, limit, responseBytes)
		w.send(t, 1000, 1, time.Minute, func() idempotency.User { return idempotency.User(w.sent + 1) })
		if _, keys := w.TableBytes(); keys < limit*9/10 || keys > limit*11/10 {
			t.Errorf("responses of %d bytes: the keys take %d bytes, want about %d", responseBytes, keys, limit)
		}
	}
}

// A member of release 0.13 cannot apply a command that evicts responses.
func TestNoResponseIsEvictedBelowLevel14(t *testing.T) {
	s, l := initializedState(newEcho(&disk{}))
	large := keyed(0, "-"+strings.Repeat("x", 64<<10), 0)
	if got := run(t, s, l.entry(large, large))[1].refusal; got != idempotency.ErrResponseGone {
		t.Errorf("retry of a large failure: got %v, want ErrResponseGone", got)
	}

	for id := 1; id < 100; id++ {
		l.clock += int64(time.Hour)
		c := prepared(s, 2000, ann, keyed(id, strings.Repeat("x", 100), 0))
		if r := c.Envelope.Retention; r != nil && r.Responses != replica.Unlimited {
			t.Fatalf("key %d: the leader has planned %+v", id, r)
		}
		run(t, s, l.entry(c))
	}
}

// One replica restarts, installs snapshots and has responses of another size. The limit changes,
// as it does with the leader. A snapshot that was started earlier is not affected.
func TestReplicasEvictTheSameResponses(t *testing.T) {
	for seed := range uint64(fulltest.Count(1, 5)) {
		r, d := rand.New(rand.NewPCG(seed, 14)), &disk{}
		leader, l := initializedState(&tape{})
		onDisk, _ := initializedState(&durableTape{disk: d})
		other, _ := initializedState(&fixedResponse{})
		var frozen bytes.Buffer
		must(t, other.Snapshot(&frozen))
		writeFrozen, evicted := other.Capture(nil).Write, 0

		for step := range 300 {
			l.clock += r.Int64N(int64(10*time.Hour)) >> r.IntN(12)
			user, id := r.IntN(3), r.IntN(30)
			c := keyed(100*user+id, strings.Repeat("a", 10*id), 0)
			c = prepared(leader, 2000+r.Int64N(4000), idempotency.User(user), c)
			if step == 50 {
				c = activate14
			}
			if size := len(replica.AppendCommand(nil, c)); size != c.Size() {
				t.Fatalf("Size is %d, want %d", c.Size(), size)
			}

			e := l.entry(c)
			want, got, gotOther := run(t, leader, e)[0], run(t, onDisk, e)[0], run(t, other, e)[0]
			if got != want || gotOther.refusal != want.refusal {
				t.Fatalf("seed %d, step %d: got %v and %v, want %v", seed, step, got, gotOther, want)
			}
			if errors.Is(want.refusal, idempotency.ErrResponseGone) {
				evicted++
			}

			switch r.IntN(12) {
			case 0:
				onDisk = restored(t, leader, &durableTape{disk: d})
			case 1:
				must(t, onDisk.Commit())
			case 2, 3:
				must(t, onDisk.Commit())
				onDisk = reopen(t, d)
			case 4:
				var late bytes.Buffer
				if must(t, writeFrozen(&late)); !bytes.Equal(late.Bytes(), frozen.Bytes()) {
					t.Fatalf("seed %d, step %d: later writes have changed a snapshot", seed, step)
				}
				frozen.Reset()
				must(t, other.Snapshot(&frozen))
				writeFrozen = other.Capture(nil).Write
			}
			sameState(t, seed, leader, onDisk)
			if want, got := leader.TableUsage(), onDisk.TableUsage(); got != want {
				t.Fatalf("seed %d, step %d: the usage is %+v, want %+v", seed, step, got, want)
			}
		}
		if evicted == 0 {
			t.Errorf("seed %d: no retry has found an evicted response", seed)
		}
	}
}

func TestSplitReducesKeys(t *testing.T) {
	fulltest.Only(t)
	w := newLoad(t, 1<<30, 60_000)
	w.send(t, 1300, 1, time.Millisecond, onlyAnn)
	var source, shard bytes.Buffer
	must(t, w.Snapshot(&source))
	splitAfter := func(age time.Duration) error {
		r, clock := bytes.NewReader(source.Bytes()), w.log.clock
		level, err := apply.SplitPreamble(&shard, r, clock, clock+int64(age), 2, 2, 1, "")
		if err == nil && level != int(w.Format()) {
			t.Errorf("the shard has the level %d, want %d", level, w.Format())
		}
		return err
	}

	if err := splitAfter(time.Minute); err == nil {
		t.Fatal("every shard inherits 74 MiB of recent keys")
	}
	must(t, splitAfter(5*time.Minute))
	must(t, w.Restore(w.Position(), &shard))

	if size := w.TableUsage().Keys.Total(); size > 64<<20 {
		t.Errorf("the keys take %d bytes, want at most 64 MiB", size)
	}
	if isApplied, rejection := w.retry(t, ann, 0); isApplied || rejection != idempotency.ErrResponseGone {
		t.Errorf("retry of the first write: applied again: %v, rejection %v", isApplied, rejection)
	}
}
