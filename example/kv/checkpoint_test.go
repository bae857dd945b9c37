package main

import (
	"bytes"
	"math/rand/v2"
	"strconv"
	"testing"
	"time"

	"github.com/connectraft/connect/statemachine"
)

// TestRollBackUndoesAllCommands runs a few random commands as a script does, and rolls them back. Some of their keys have expired.
func TestRollBackUndoesAllCommands(t *testing.T) {
	const more = "; move K 1; copy K K db 1; select (0|1); pexpire K 1; pexpire K 1; (swapdb 0 1|flushdb|mset (K V F V)+)"
	for of, form := range forms {
		s, r, now := newStore(), rand.New(rand.NewPCG(1, 1)), recorded
		s.SetDatabases(1<<databaseCount - 1)
		for range 700 {
			if c, call, err := commands.resolve(drawOf(r, form+more)); err == nil && !c.isRead {
				_, _ = s.Apply(statemachine.Meta{Time: now}, call) // any answer will do
			}
			now = now.Add(time.Millisecond)
			before, wake, drawn := snapshot(t, s), s.NextWake(), s.drawn
			h := host{request: request{store: s, database: &s.databases[0], now: now.UnixMilli()}}
			var script [][]string
			for range 1 + r.IntN(4) {
				script = append(script, drawOf(r, form+more))
				_, _ = h.Run(script[len(script)-1], new(spent))
			}
			if h.before != nil {
				s.rollBack(h.before)
			}
			if s.drawn = drawn; !bytes.Equal(snapshot(t, s), before) || !s.NextWake().Equal(wake) {
				t.Fatalf("%s: %q has changed the state", of, script)
			}
		}
	}
}

func TestEndedScriptRestoresManyKeys(t *testing.T) {
	s := newStore()
	perform(t, s, "eval", "for i = 1, 40 do redis.call('rpush', i, 'a') end", "0")
	perform(t, s, "eval", "for i = 1, 80 do redis.call('rpush', i % 50, 'b') end string.rep('x', 2^29)", "0")
	for i := range 50 {
		want := "[]"
		if 1 <= i && i <= 40 {
			want = "[a]"
		}
		if got := perform(t, s, "lrange", strconv.Itoa(i), "0", "-1"); got != want {
			t.Errorf("key %d has %s, want %s", i, got, want)
		}
	}
}
