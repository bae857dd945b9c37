package apply_test

import (
	"strings"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/idempotency"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/replica"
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
		if plan == nil { // as a leader below format level 6 may propose it
			c.Envelope.Victim, c.Envelope.MayExceed = idempotency.User(h.IntN(6)), h.IntN(2) == 0
			if c.Key != nil {
				c.Key.KeepFrom = h.Uint64N(20)
			} else {
				c.Envelope.KeepSessions = h.Uint32N(4)
			}
		}
		if user == 0 && h.IntN(2) == 0 {
			c.Envelope = nil
		}
		commands[i] = c
	}
	return h.log.entry(commands...)
}
