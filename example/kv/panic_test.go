package main

import (
	"flag"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

var anyCommands = flag.Int("kv.any", 200_000, "how many commands TestNoCommandPanics tries")

// TestNoCommandPanics runs commands with random arguments. A panic would stop every member, and recur after each restart.
func TestNoCommandPanics(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(commands)), func(name string) bool {
		return strings.HasPrefix(name, "flush") // frequent flushes would keep all values small
	})
	words := []string{"a", "b", "c", "d", "a", "b", "c", "d", "", "0", "1", "2", "3", "-1", "-2", "7", "100", "2147483648",
		"-9223372036854775808", "9223372036854775807", "9223372036854775806", "9223372036854775", "18446744073709551615",
		"1.5", "1e308", "-1e308", "1e4932", "1e-4932", "inf", "-inf", "nan", "(1", "[a", "(", "[", "-", "+", "*", "[a-", `\`}
	for name := range commands {
		for word := range strings.FieldsFuncSeq(commands[name].syntax, func(c rune) bool {
			return strings.ContainsRune("[]| ", c)
		}) {
			if word == strings.ToUpper(word) {
				words = append(words, word)
			}
		}
	}
	slices.Sort(words)
	words = slices.Compact(words)
	words = append(words, "a", "b", "c", "d", "a", "b", "c", "d", "1", "2", "3", "1", "2", "3")
	s, r, now := newStore(), rand.New(rand.NewPCG(uint64(time.Now().UnixNano()), 0)), recorded
	var last server.Command
	defer func() {
		if v := recover(); v != nil {
			t.Errorf("%s %q panics: %v", last.Name(), slices.Collect(last.Args()), v)
			panic(v)
		}
	}()
	for range *anyCommands {
		c := commands[names[r.IntN(len(names))]]
		args := make([]string, max(c.arity, -c.arity)-1)
		for c.arity < 0 && r.IntN(3) > 0 {
			args = append(args, "")
		}
		for i := range args {
			args[i] = words[r.IntN(len(words))]
		}
		last = server.NewCommand(c.name, args...)
		if c.isRead {
			_, _ = s.Query(last)
			continue
		}
		now = now.Add(time.Duration(r.IntN(2000)) * time.Millisecond)
		if next := s.NextWake(); !next.IsZero() && next.Before(now) {
			s.Wake(statemachine.Meta{Time: now})
			if next = s.NextWake(); !next.IsZero() && !next.After(now) {
				t.Fatalf("NextWake = %v, want a time after %v", next, now)
			}
		}
		_, _ = s.Apply(statemachine.Meta{Time: now}, last)
	}
}
