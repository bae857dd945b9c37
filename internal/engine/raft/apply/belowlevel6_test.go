package apply_test

import (
	"errors"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/engine/idempotency"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/replica"
)

// Level 6 changes which session is evicted, and how keys are numbered. A state must therefore reach it
// only through an entry, never by default or when it is loaded.
func TestOldKeyEntriesKeepTheirNumbers(t *testing.T) {
	for _, isRestarted := range []bool{false, true} {
		s, l := initializedState(&tape{})
		write := func(after time.Duration, key byte, keepFrom uint64, want string) {
			t.Helper()
			l.clock += int64(after)
			id := [16]byte{key}
			c := replica.Command{Key: &idempotency.Key{ID: id, Canonical: id, KeepFrom: keepFrom}, Data: []byte{key}}
			if got := run(t, s, l.entry(c))[0]; got != (answer{text: want}) {
				t.Fatalf("restarted: %t, key %c: got %+v, but the cluster has responded %q", isRestarted, key, got, want)
			}
			if isRestarted {
				s = restored(t, s, &tape{})
			}
		}
		write(0, 'a', 0, "1:a")
		write(0, 'b', 0, "2:b")
		l.clock += int64(25 * time.Hour)
		run(t, s, l.entry()) // both keys expire

		write(0, 'c', 0, "3:c")
		write(0, 'd', 0, "4:d")
		write(6*time.Minute, 'e', 4, "5:e") // evicts c, which has the number 3
		write(0, 'd', 0, "4:d")
		write(0, 'c', 0, "6:c")
	}
}

func TestOldSessionEntriesEvictAsLogged(t *testing.T) {
	for _, isRestarted := range []bool{false, true} {
		s, l := initializedState(&tape{})
		open := replica.Command{System: true, Data: []byte{1}} // evicts at 4,096 sessions
		owned := open
		owned.Envelope = &replica.Envelope{User: 7}
		run(t, s, l.entry(owned)) // session 1
		l.clock += int64(3 * time.Minute)
		if isRestarted {
			s = restored(t, s, &tape{})
		}
		for range 4096 {
			run(t, s, l.entry(open))
		}

		// The last entry has evicted session 2 of the user with the most sessions, and not the idle session 1.
		got := run(t, s, l.entry(
			replica.Command{Session: 1, Sequence: 1, Data: []byte("idle"), Envelope: &replica.Envelope{User: 7}},
			replica.Command{Session: 2, Sequence: 1, Data: []byte("evicted")}))
		if got[0] != (answer{text: "1:idle"}) || !errors.Is(got[1].refusal, apply.ErrSessionExpired) {
			t.Errorf("restarted: %t: got %+v, but the cluster has applied the first write and rejected the second", isRestarted, got)
		}
	}
}
