package main

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/statemachine"
)

// callAll runs the commands in ARGV, each prefixed by its word count. If it is given a key, it then exceeds the memory limit.
const callAll = `local i = 1
	while ARGV[i] do redis.pcall(unpack(ARGV, i + 1, i + ARGV[i])) i = i + ARGV[i] + 1 end
	math.random() string.rep('x', #KEYS * 2^29)`

// TestRollBackUndoesAllCommands runs random commands in scripts that are aborted, while some keys have expired and a snapshot is being
// written. A twin store runs only the successful scripts. That exposes corruption which a snapshot omits, such as a wrong index.
func TestRollBackUndoesAllCommands(t *testing.T) {
	t.Parallel()
	const more = `; move K 1; copy K K db 2; select (0|0|1|2); pexpire K 1; pexpire K 1; pexpire Y 1
		(swapdb 0 (1|3)|flushdb|flushall|mset (K V F V)+|del a b c d e f g h i j k l m n o p q r s t);`
	for _, valueType := range slices.Sorted(maps.Keys(forms)) {
		s, twin, r, now := newStore(), newStore(), rand.New(rand.NewPCG(1, 1)), recorded
		s.SetDatabases(1<<databaseCount - 1)
		twin.SetDatabases(1<<databaseCount - 1)
		draw := func(keys ...string) []string {
			words := append([]string{"eval", callAll}, keys...)
			for range 1 + r.IntN(5) {
				command := drawOf(r, forms[valueType]+more+drawn[valueType])
				words = append(append(words, strconv.Itoa(len(command))), command...)
			}
			return words
		}
		apply := func(s *store, words []string) error {
			_, call, _ := commands.resolve(words)
			_, err := s.Apply(statemachine.Meta{Index: uint64(now.UnixMilli()), Time: now}, call)
			return err
		}
		await := func() {}
		for round := range fulltest.Count(20, 200) {
			now = now.Add(time.Millisecond)
			kept, aborted := draw("0"), draw("1", "end")
			if err, other := apply(s, kept), apply(twin, kept); err != nil || other != nil {
				t.Fatalf("%s: %q: %v, %v", valueType, kept[3:], err, other)
			}
			if round%10 == 0 {
				await()
				await = writeFrozen(t, s)
			}
			if err := apply(s, aborted); !strings.HasSuffix(fmt.Sprint(err), "it has changed nothing") {
				t.Fatalf("%s: %q: %v", valueType, aborted[4:], err)
			}
			if !bytes.Equal(snapshot(t, s), snapshot(t, twin)) || !s.NextWake().Equal(twin.NextWake()) {
				t.Errorf("%s: the state was changed by %q, or by an earlier script", valueType, aborted[4:])
				break
			}
		}
		await()
	}
}

// writeFrozen freezes the store twice, and writes one snapshot in the background. await writes the other, and checks that both
// match the state at the time of the freeze.
func writeFrozen(t *testing.T, s *store) (await func()) {
	want, early, late, isSame := snapshot(t, s), s.Freeze(), s.Freeze(), make(chan bool, 1)
	check := func(write func(io.Writer) error) bool {
		var got bytes.Buffer
		return write(&got) == nil && bytes.Equal(got.Bytes(), want)
	}
	go func() { isSame <- check(early) }()
	return func() {
		if !<-isSame || !check(late) {
			t.Error("a frozen state has changed")
		}
	}
}

func TestAbortedScriptRestoresManyKeys(t *testing.T) {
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
