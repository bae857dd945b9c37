package apply_test

import (
	"testing"
	"time"

	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/replica"
	"github.com/connectraft/connect/internal/test/heaptest"
)

func TestDiscardedResponsesAreGarbage(t *testing.T) {
	const count, keptEvery, responseBytes = 1000, 100, 1024
	open := replica.Command{System: true, Data: apply.OpenSession()}

	for name, use := range map[string]func(l *log, enter func(replica.Command)){
		"acknowledged": func(_ *log, enter func(replica.Command)) {
			enter(open)
			for i := range uint64(count) {
				enter(replica.Command{Session: 1, Sequence: 1 + i})
			}
			enter(replica.Command{Session: 1, Sequence: count, Acked: count - count/keptEvery})
		},
		"closed sessions": func(_ *log, enter func(replica.Command)) {
			for i := range uint64(count) {
				enter(open)
				enter(replica.Command{Session: 1 + i, Sequence: 1})
			}
			for i := range uint64(count) {
				if i%keptEvery != 0 {
					enter(replica.Command{System: true, Data: apply.CloseSession(1 + i)})
				}
			}
		},
		"expired keys": func(l *log, enter func(replica.Command)) {
			for i := range count {
				enter(keyed(i, "", 0))
				l.clock += int64(time.Second)
			}
			l.clock += int64(24*time.Hour - count/keptEvery*time.Second)
			enter(keyed(count, "", 0))
		},
	} {
		t.Run(name, func(t *testing.T) {
			machine := &fixedResponse{response: make([]byte, responseBytes)}
			s, l := initializedState(machine)
			heaptest.AtMost(t, count*responseBytes/8, func() any {
				use(l, func(c replica.Command) { must(t, run(t, s, l.entry(c))[0].refusal) })
				return s
			})
			if machine.applied < count {
				t.Errorf("%d commands were applied, want at least %d", machine.applied, count)
			}
		})
	}
}
