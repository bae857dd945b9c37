package apply_test

import (
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/apply"
	"github.com/connectraft/connect/internal/raft/idempotency"
	"github.com/connectraft/connect/internal/raft/replica"
)

// multiUserEntry returns an entry with session commands and keyed writes of a few users.
// Users often write again after all their idempotency keys have expired.
func (h *history) multiUserEntry(plan *apply.Evictions) *pb.Entry {
	h.clock += h.Int64N(int64(30*time.Hour)) >> h.IntN(24)
	commands := make([]replica.Command, 1+h.IntN(6))
	for i := range commands {
		user, c := h.IntN(6), h.draw()
		if h.IntN(2) == 0 {
			id := 100*user + h.IntN(40)
			c = keyed(id, strings.Repeat("a", id%23), 0)
			c.Key.Canonical = keyed(id&^1, "", 0).Key.ID
		}
		if h.IntN(8) == 0 {
			user = 0 // forwarded by release 0.4
		}
		c.Envelope = new(plan.EnvelopeFor(idempotency.User(user), c.Key))
		if user == 0 && h.IntN(2) == 0 {
			c.Envelope = nil
		}
		commands[i] = c
	}
	return h.log.entry(commands...)
}

// With Evictions05, the current code writes the same entries, responses, snapshots and on-disk records as release 0.5, so either can
// lead a mixed cluster. The digest is the result of this test at af1f6804, where Evictions05 is named Evictions.
func TestReturningUsersMatchRelease05(t *testing.T) {
	const want = "49fc0eeb7897ecbcba113b837b4ff68b158bb4029c6cb320925a048d4fa8419b"
	digest := sha256.New()
	for seed := range uint64(20) {
		h, d := &history{Rand: rand.New(rand.NewPCG(seed, 5))}, &disk{}
		s, l := initializedState(&durableTape{disk: d})
		s.WithLimits(small)
		h.log = *l
		var plan *apply.Evictions
		for range 200 {
			if h.IntN(3) > 0 { // otherwise the plan is stale, as with entries in flight
				plan = s.Evictions05(500 + 100*int64(seed))
			}
			e := h.multiUserEntry(plan)
			digest.Write(e.GetData())
			for _, a := range run(t, s, e) {
				fmt.Fprintln(digest, a.text, a.refusal)
			}
			must(t, s.Snapshot(digest))
			switch h.IntN(16) {
			case 0:
				s = restored(t, s, &durableTape{disk: d}).WithLimits(small)
			case 1:
				must(t, s.Commit())
				fmt.Fprintln(digest, d.records)
				s = reopen(t, d)
			}
		}
	}
	if got := fmt.Sprintf("%x", digest.Sum(nil)); got != want {
		t.Errorf("got digest %s, want %s", got, want)
	}
}
