package apply_test

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/engine/idempotency"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/replica"
)

const (
	ann, bob idempotency.User = 1, 2
	noLimit                   = 1 << 40
)

var openSession = replica.Command{System: true, Data: apply.OpenSession()}

// prepared returns a user's command as a leader with the given state and limit proposes it.
func prepared(leader *apply.State, limit int64, user idempotency.User, c replica.Command) replica.Command {
	c.Envelope = new(leader.Evictions(limit).EnvelopeFor(user, c.Key))
	return c
}

func inSession(id, sequence uint64, data string) replica.Command {
	return replica.Command{Session: id, Sequence: sequence, Data: []byte(data)}
}

func TestSessionServesOnlyItsOwner(t *testing.T) {
	s, l := initializedState(&tape{})
	run(t, s, l.entry(openSession, prepared(s, noLimit, ann, openSession))) // session 1 has no owner
	expired, closeSecond := answer{refusal: apply.ErrSessionExpired}, replica.Command{System: true, Data: apply.CloseSession(2)}
	for i, step := range []struct {
		user    idempotency.User
		command replica.Command
		want    answer
	}{
		{ann, inSession(2, 1, "a"), answer{text: "1:a"}},
		{bob, inSession(2, 1, "b"), expired},
		{0, inSession(2, 1, "b"), expired},
		{bob, replica.Command{Session: 2, Sequence: 9, Acked: 8}, expired},
		{bob, closeSecond, answer{}},
		{ann, inSession(2, 1, "a"), answer{text: "1:a"}},
		{bob, inSession(1, 1, "c"), answer{text: "2:c"}},
		{ann, closeSecond, answer{}},
		{ann, inSession(2, 1, "a"), expired},
	} {
		c := prepared(s, noLimit, step.user, step.command)
		if size := len(replica.AppendCommand(nil, c)); size != c.Size() {
			t.Errorf("step %d: Size is %d, want %d", i, c.Size(), size)
		}
		if got := run(t, s, l.entry(c))[0]; got != step.want {
			t.Fatalf("step %d: got %v, want %v", i, got, step.want)
		}
		s = restored(t, s, &tape{})
	}
}

func TestHeaviestUserLosesSessionsFirst(t *testing.T) {
	for name, c := range map[string]struct {
		limits   apply.Limits
		memory   int64
		sequence uint64
	}{
		"count":            {apply.Limits{Extended: 5, Bytes: noLimit}, noLimit, 1},
		"responses":        {apply.Limits{Extended: 1000, Bytes: 1000}, noLimit, 1},
		"memory":           {apply.Limits{Extended: 1000, Bytes: noLimit}, 4000, 1},
		"unused sequences": {apply.Limits{Extended: 1000, Bytes: noLimit}, 100_000, 1000},
	} {
		t.Run(name, func(t *testing.T) {
			s, l := initializedState(&fixedResponse{response: make([]byte, 100)})
			c.limits.Window, c.limits.SessionBytes, c.limits.Idle = 1024, noLimit, noLimit
			s.WithLimits(c.limits)
			send := func(user idempotency.User, command replica.Command) error {
				return run(t, s, l.entry(prepared(s, c.memory, user, command)))[0].refusal
			}
			must(t, send(ann, openSession))
			must(t, send(ann, inSession(1, 1, "")))
			for id := uint64(2); id < 100; id++ {
				must(t, send(bob, openSession))
				must(t, send(bob, inSession(id, c.sequence, "")))
			}
			must(t, send(ann, inSession(1, 2, "")))
			if err := send(bob, inSession(80, c.sequence, "")); err != apply.ErrSessionExpired {
				t.Errorf("an old session of the heaviest user: got %v, want it evicted", err)
			}
		})
	}
}

func TestHeaviestUserLosesKeysFirst(t *testing.T) {
	const limit = 100 << 10
	m := &fixedResponse{response: make([]byte, 1024-128)}
	s, l := initializedState(m)
	id := 0
	fill := func(user idempotency.User) (added int) {
		for ; added < 1000; added++ {
			id++
			if run(t, s, l.entry(prepared(s, limit, user, keyed(id, "", 0))))[0].refusal != nil {
				break
			}
		}
		return added
	}
	first := keyed(0, "", 0)
	run(t, s, l.entry(prepared(s, limit, ann, first)))
	for range 3 {
		if added := fill(bob); added < 99 || added > 101 {
			t.Fatalf("the heaviest user added %d keys in five minutes, want about 100", added)
		}
		l.clock += int64(5 * time.Minute)
	}
	fill(bob)
	for user := bob + 1; user < 12; user++ {
		if fill(user) == 0 {
			t.Errorf("user %d cannot store a key", user)
		}
	}
	if _, keys := s.TableBytes(); keys > 2*limit+limit/10 {
		t.Errorf("the keys take %d bytes, want about twice the limit of %d", keys, limit)
	}
	before := m.applied
	if run(t, s, l.entry(prepared(s, limit, ann, first))); m.applied != before {
		t.Error("the oldest key was evicted, although its user has no other key")
	}
}

func TestKeyLookupByRawAndCanonicalID(t *testing.T) {
	s, l := initializedState(&tape{})
	withIDs := func(id, canonical int) replica.Command {
		c := keyed(id, "a", 0)
		c.Key.Canonical = keyed(canonical, "", 0).Key.ID
		return prepared(s, noLimit, ann, c)
	}
	got := run(t, s, l.entry(keyed(1, "a", 0), withIDs(1, 2), withIDs(3, 4), withIDs(5, 4), withIDs(4, 4)))
	if want := []answer{{text: "1:a"}, {text: "1:a"}, {text: "2:a"}, {text: "2:a"}, {text: "2:a"}}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// A node of release 0.4 that only routes to a shard forwards a retry without its user.
func TestKeyIsFoundWithoutItsUser(t *testing.T) {
	s, l := initializedState(&tape{})
	got := run(t, s, l.entry(prepared(s, noLimit, ann, keyed(1, "a", 0)), keyed(1, "a", 0)))
	if want := []answer{{text: "1:a"}, {text: "1:a"}}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// An on-disk replica that restarts and installs snapshots keeps the owners, and evicts the same sessions as an in-memory replica.
func TestOwnersOnDisk(t *testing.T) {
	r, d := rand.New(rand.NewPCG(1, 2)), &disk{}
	inMemory, l := initializedState(&tape{})
	onDisk, _ := initializedState(&durableTape{disk: d})
	inMemory.WithLimits(small)
	onDisk.WithLimits(small)
	h := &history{Rand: r}
	for step := range uint64(1000) {
		e := l.entry(prepared(inMemory, 1000, idempotency.User(r.IntN(3)), h.draw()))
		if want, got := run(t, inMemory, e), run(t, onDisk, e); !slices.Equal(got, want) {
			t.Fatalf("step %d: got %v, want %v", step, got, want)
		}
		switch r.IntN(8) {
		case 0:
			onDisk = restored(t, inMemory, &durableTape{disk: d}).WithLimits(small)
		case 1:
			must(t, onDisk.Commit())
			onDisk = reopen(t, d)
		}
		sameState(t, step, inMemory, onDisk)
		want, _ := inMemory.TableBytes()
		if got, _ := onDisk.TableBytes(); got != want {
			t.Fatalf("step %d: the sessions take %d bytes, want %d", step, got, want)
		}
	}
}
