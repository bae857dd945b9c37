package apply_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/engine/idempotency"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/replica"
	"github.com/connectraft/connect/internal/test/fulltest"
)

// firstWrites returns one keyed write for each of count new users, all with the same eviction plan.
func firstWrites(plan *apply.Evictions, firstUser, count int) (commands []replica.Command) {
	for user := firstUser; user < firstUser+count; user++ {
		c := keyed(user, "", 0)
		c.Envelope = new(plan.EnvelopeFor(idempotency.User(user), c.Key))
		commands = append(commands, c)
	}
	return commands
}

func isRejected(a answer) bool { return a.refusal != nil }

func TestOldKeysOfManyUsersCauseNoRejection(t *testing.T) {
	const limit, batch = 1 << 20, 20
	s, l := initializedState(&fixedResponse{response: make([]byte, 1000)})
	for i := range 500 {
		l.clock += int64(30 * time.Second)
		commands := append(firstWrites(s.Evictions(limit), 2+i*batch, batch), prepared(s, limit, ann, keyed(-i, "", 0)))
		if slices.ContainsFunc(run(t, s, l.entry(commands...)), isRejected) {
			t.Fatalf("entry %d: a write was rejected at %+v", i, s.TableUsage())
		}
	}
	if _, keys := s.TableBytes(); keys < limit*9/10 || keys > limit*11/10 {
		t.Errorf("the keys take %d bytes, want about %d", keys, limit)
	}
}

func TestRecentKeysOfManyUsersAreBounded(t *testing.T) {
	const limit = 100 << 10
	s, l := initializedState(&fixedResponse{})
	for user := range 5000 {
		run(t, s, l.entry(firstWrites(s.Evictions(limit), user, 1)...))
	}
	if _, keys := s.TableBytes(); keys > limit*23/10 {
		t.Errorf("key table size = %d bytes, want at most 2.3 times the limit of %d", keys, limit)
	}
	l.clock += int64(5 * time.Minute) // the plan still counts all keys as recent
	must(t, run(t, s, l.entry(firstWrites(s.Evictions(limit), 5000, 1)...))[0].refusal)
}

func TestExpiredUsersLeaveNoMetadata(t *testing.T) {
	d := &disk{}
	s, l := initializedState(&durableTape{disk: d})
	run(t, s, l.entry(firstWrites(s.Evictions(noLimit), 1, 2000)...))
	l.clock += int64(25 * time.Hour)
	run(t, s, l.entry())
	must(t, s.Commit())
	s = reopen(t, d)
	run(t, s, l.entry(prepared(s, noLimit, ann, openSession)))
	must(t, s.Commit())
	var snapshot bytes.Buffer
	must(t, s.Snapshot(&snapshot))
	if metadata := snapshot.Len() - len(d.state); metadata > 200 || len(d.records) > 10 {
		t.Errorf("snapshot metadata = %d bytes, on-disk records = %d; want at most 200 and 10", metadata, len(d.records))
	}
}

func TestActiveSessionsOutliveIdleOnes(t *testing.T) {
	for name, c := range map[string]struct {
		limits apply.Limits
		memory int64
	}{
		"count":     {apply.Limits{Extended: 12, Bytes: noLimit}, noLimit},
		"responses": {apply.Limits{Extended: 1000, Bytes: 1200}, noLimit},
		"memory":    {apply.Limits{Extended: 1000, Bytes: noLimit}, 4000},
	} {
		t.Run(name, func(t *testing.T) {
			s, l := initializedState(&fixedResponse{response: make([]byte, 100)})
			c.limits.Window, c.limits.SessionBytes, c.limits.Idle = 1024, noLimit, noLimit
			s.WithLimits(c.limits)
			send := func(user idempotency.User, command replica.Command) {
				t.Helper()
				must(t, run(t, s, l.entry(prepared(s, c.memory, user, command)))[0].refusal)
			}
			for id := uint64(1); id <= 10; id++ {
				send(ann+idempotency.User(id), openSession)
				send(ann+idempotency.User(id), inSession(id, 1, ""))
			}
			l.clock += int64(3 * time.Minute)
			for id := uint64(11); id <= 20; id++ {
				send(ann, openSession)
				send(ann, inSession(id, 1, ""))
			}
			if all, active := s.Sessions(); active != 10 || all > 12 {
				t.Errorf("%d of %d sessions are active, want 10 of at most 12", active, all)
			}
		})
	}
}

// Replicas apply the same writes while the leader alternates between the eviction policy of release 0.5 and the current policy.
// One replica restarts and installs snapshots, and another has responses of a different size.
func TestReplicasAgreeAcrossEvictionPolicyChange(t *testing.T) {
	fulltest.Only(t)
	limits := small
	limits.SessionBytes, limits.Bytes = noLimit, noLimit
	for seed := range uint64(30) {
		h, d := &history{Rand: rand.New(rand.NewPCG(seed, 6))}, &disk{}
		machine, otherMachine := &tape{}, &fixedResponse{}
		leader, l := initializedState(machine)
		onDisk, _ := initializedState(&durableTape{disk: d})
		other, _ := initializedState(otherMachine)
		leader.WithLimits(limits)
		other.WithLimits(limits)
		h.log = *l
		for step := range 200 {
			var plan *apply.Evictions
			if step > 40+h.IntN(60) {
				plan = leader.Evictions(500 + 200*int64(seed))
			}
			e := h.multiUserEntry(plan)
			if want, got := run(t, leader, e), run(t, onDisk.WithLimits(limits), e); !slices.Equal(got, want) {
				t.Fatalf("seed %d, step %d: got %v, want %v", seed, step, got, want)
			}
			if run(t, other, e); otherMachine.applied != len(machine.commands) {
				t.Fatalf("seed %d, step %d: the size of responses changed which writes are applied", seed, step)
			}
			switch h.IntN(20) {
			case 0:
				onDisk = restored(t, leader, &durableTape{disk: d})
			case 1:
				must(t, onDisk.Commit())
			case 2, 3:
				must(t, onDisk.Commit())
				onDisk = reopen(t, d)
			}
			sameState(t, seed, leader, onDisk)
			if want, got := leader.TableUsage(), onDisk.TableUsage(); got != want {
				t.Fatalf("seed %d, step %d: the usage is %+v, want %+v", seed, step, got, want)
			}
		}
	}
}

// BenchmarkUsersEverSeen measures the first keyed write of a new user, including the plan, while the table is full. It also reports the
// size of a snapshot.
func BenchmarkUsersEverSeen(b *testing.B) {
	for _, seen := range []int{10_000, 100_000, 1_000_000} {
		b.Run(fmt.Sprint(seen), func(b *testing.B) {
			s, l := initializedState(&fixedResponse{})
			user := 0
			write := func() {
				user++
				l.clock += int64(time.Second)
				if err := s.ApplyEntry(l.entry(firstWrites(s.Evictions(1<<20), user, 1)...), nil, nil); err != nil {
					b.Fatal(err)
				}
			}
			for range seen {
				write()
			}
			for b.Loop() {
				write()
			}
			var snapshot bytes.Buffer
			if err := s.Snapshot(&snapshot); err != nil {
				b.Fatal(err)
			}
			b.ReportMetric(float64(snapshot.Len()), "snapshot-bytes")
		})
	}
}
