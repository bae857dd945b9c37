package main

import (
	"bytes"
	"fmt"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// run executes a line of words and returns the answer, or the error's text.
func run(s *store, line string) any { return runAt(s, time.Time{}, line) }

// runAt executes a command at a moment of replicated time, as a server does.
func runAt(s *store, now time.Time, line string) any {
	words := strings.Fields(line)
	name := nameInLog(words)
	c := server.NewCommand(name, argsInLog(words)...)
	var answer any
	var err error
	if command := commands[name]; command != nil && command.isRead {
		answer, err = s.Query(c)
	} else {
		answer, err = s.Apply(statemachine.Meta{Time: now}, c)
	}
	if err != nil {
		return "error: " + err.Error()
	}
	return answer
}

func TestCommands(t *testing.T) {
	const notInteger = "error: value is not an integer or out of range"
	s := newStore()
	for _, step := range []struct {
		line string
		want any
	}{
		{"get a", nil},
		{"dbsize", 0},
		{"SET a 1", server.Simple("OK")},
		{"get a", "1"},
		{"incr a", int64(2)},
		{"get a", "2"},
		{"incr fresh", int64(1)},
		{"set b two", server.Simple("OK")},
		{"incr b", notInteger},
		{"get b", "two"},
		{"mget a none b a", []any{"2", nil, "two", "2"}},
		{"exists a none b a", 3},
		{"dbsize", 3},
		{"del a none a", 1},
		{"exists a", 0},
		{"del b fresh", 2},
		{"dbsize", 0},
		{"set a 1 EX", "error: syntax error"},
		{"get a", nil},
		{"set n 9223372036854775806", server.Simple("OK")},
		{"incr n", int64(9223372036854775807)},
		{"incr n", "error: increment or decrement would overflow"},
		{"get n", "9223372036854775807"},
		{"set n -1", server.Simple("OK")},
		{"incr n", int64(0)},
		{"set n 9223372036854775808", server.Simple("OK")},
		{"incr n", notInteger},
		{"set n 01", server.Simple("OK")},
		{"incr n", notInteger},
		{"set n +1", server.Simple("OK")},
		{"incr n", notInteger},
	} {
		if got := run(s, step.line); !reflect.DeepEqual(got, step.want) {
			t.Fatalf("%s: got %#v, want %#v", step.line, got, step.want)
		}
	}
}

func TestValuesAreCopied(t *testing.T) {
	s := newStore()
	c := server.NewCommand("set", "key", "value")
	if _, err := s.Apply(statemachine.Meta{}, c); err != nil {
		t.Fatal(err)
	}
	copy(c.Bytes(0), "xxx")
	copy(c.Bytes(1), "xxxxx")
	if got := run(s, "get key"); got != "value" {
		t.Fatalf("the store shares the command's memory: %v", got)
	}
}

func snapshot(t *testing.T, s *store) []byte {
	t.Helper()
	var b bytes.Buffer
	if err := s.Snapshot(&b); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func TestSnapshotIsTheSameInAnyOrder(t *testing.T) {
	forward, backward := newStore(), newStore()
	run(forward, "set gone x") // how many keys were removed is a part of the state
	run(forward, "del gone")
	for i := range 1000 {
		run(forward, fmt.Sprintf("set key%d value%d", i, i))
		run(backward, fmt.Sprintf("set key%d value%d", 999-i, 999-i))
	}
	run(backward, "set gone x")
	run(backward, "del gone")
	want := snapshot(t, forward)
	if !bytes.Equal(snapshot(t, backward), want) {
		t.Fatal("equal states, different snapshots")
	}
	dirty := newStore()
	run(dirty, "set old state")
	if err := dirty.Restore(bytes.NewReader(want)); err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(snapshot(t, dirty), snapshot(t, forward)) {
		t.Fatal("a restored store differs")
	}
}

func TestEmptySnapshot(t *testing.T) {
	s := newStore()
	run(s, "set a 1")
	if err := s.Restore(bytes.NewReader(snapshot(t, newStore()))); err != nil {
		t.Fatal(err)
	}
	if s.databases[0].values.Len() != 0 {
		t.Fatalf("%d keys are left", s.databases[0].values.Len())
	}
}

func TestTruncatedSnapshotLeavesAnEmptyStore(t *testing.T) {
	s := newStore()
	run(s, "set key value")
	whole := snapshot(t, s)
	for n := range whole {
		if err := s.Restore(bytes.NewReader(whole[:n])); err == nil {
			t.Fatalf("%d of %d bytes restored", n, len(whole))
		}
		if got := run(s, "get key"); got != nil {
			t.Fatalf("%d of %d bytes left %v", n, len(whole), got)
		}
	}
}

func TestMgetIsBounded(t *testing.T) {
	s := newStore()
	s.databases[0].values.Set("large", stringValue{flat: strings.Repeat("x", responseBytesMax/4)})
	if got := run(s, "mget"+strings.Repeat(" large", 4)); len(got.([]any)) != 4 {
		t.Fatalf("four times a quarter of the limit: %.80v", got)
	}
	if got := run(s, "mget"+strings.Repeat(" large", 5)); got != "error: "+errResponseTooLarge.Error() {
		t.Fatalf("five times a quarter of the limit: %.80v", got)
	}
}

func TestLposIsBounded(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	s, l := newStore(), new(list)
	for i := range int64(responseItemsMax + 1) {
		l.items.Set(i, "x")
	}
	(&request{store: s}).withDatabase(0).add("l", l)
	if got := run(s, "lpos l x count 0"); got != "error: "+errResponseTooLarge.Error() {
		t.Errorf("one more than the limit: %.80v", got)
	}
	if got := run(s, "lpos l x count 2"); !reflect.DeepEqual(got, []any{int64(0), int64(1)}) {
		t.Errorf("two of them: %.80v", got)
	}
}

// TestPoppedIsBounded leaves what is too much for an answer where it is.
func TestPoppedIsBounded(t *testing.T) {
	fulltest.Only(t)
	s := newStore()
	run(s, "setrange large "+fmt.Sprint(poppedBytesMax/2-1)+" x")
	large, _ := s.databases[0].values.Get("large")
	text := large.String()
	for _, push := range []string{"rpush l a b", "sadd s", "zadd z 1"} {
		words := strings.Fields(push)
		for _, end := range []string{"1", "2", "3"} {
			c := server.NewCommand(words[0], append(words[1:], text+end)...)
			if _, err := s.Apply(statemachine.Meta{}, c); err != nil {
				t.Fatal(err)
			}
		}
	}
	for _, pop := range []string{"lpop l", "spop s", "zpopmin z"} {
		if got := run(s, pop+" 100"); got != "error: "+errPopTooLarge.Error() {
			t.Errorf("%s of three times half of the limit: %.80v", pop, got)
		}
		if got := run(s, pop+" 1"); strings.HasPrefix(fmt.Sprintf("%.80v", got), "error") {
			t.Errorf("%s 1: %.80v", pop, got)
		}
	}
	if got := run(s, "setrange large "+fmt.Sprint(stringBytesMax)+" x"); got != "error: "+errTooLong.Error() {
		t.Errorf("a value beyond the limit: %.80v", got)
	}
}

// TestFrozenStateStays writes a state as it was when it was frozen, while commands change the store.
func TestFrozenStateStays(t *testing.T) {
	s := newStore()
	apply := func(words ...string) {
		t.Helper()
		if _, err := s.Apply(statemachine.Meta{}, server.NewCommand(words[0], words[1:]...)); err != nil {
			t.Fatal(err)
		}
	}
	for i := range 5000 {
		apply("set", fmt.Sprint(i), "before")
	}
	want, write := snapshot(t, s), s.Freeze()
	var got bytes.Buffer
	var writing sync.WaitGroup
	writing.Go(func() {
		if err := write(&got); err != nil {
			t.Error(err)
		}
	})
	for i := range 5000 {
		apply("set", fmt.Sprint(i), "after")
		apply("del", fmt.Sprint(i/2))
	}
	writing.Wait()
	if !bytes.Equal(got.Bytes(), want) {
		t.Error("what was written is not the state that was frozen")
	}
}

// restore has a store read the snapshot of another one.
func restore(t *testing.T, s, of *store) {
	t.Helper()
	if err := s.Restore(bytes.NewReader(snapshot(t, of))); err != nil {
		t.Fatal(err)
	}
}
