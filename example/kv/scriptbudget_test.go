package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/test/servertest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

const (
	ownLimitError    = "the script was ended after 25000000 steps"
	sharedLimitError = "the script was ended because the scripts that arrived together with it"

	// costly is charged about 8,000 steps for the length of the value, but runs quickly.
	makeLarge = "setrange large 1000000 x"
	costly    = "redis.call('bitcount', 'large', 0, 0)"
	endless   = "while true do " + costly + " end"
)

func TestScriptsInOneEntryShareStepBudget(t *testing.T) {
	const (
		longer  = "for i = 1, 10000 do end"
		library = "#!lua name=l\nredis.register_function('f', function() %s end) %s"
	)
	s, restored := newStore(), newStore()
	expect := func(s *store, index uint64, want string, words ...string) {
		t.Helper()
		response, err := s.Apply(statemachine.Meta{Index: index, Time: recorded}, server.NewCommand(words[0], words[1:]...))
		if got := fmt.Sprint(response, err); !strings.Contains(got, want) {
			t.Fatalf("entry %d, %.60q: got %s, want %s", index, words, got, want)
		}
	}
	run(s, makeLarge)
	expect(s, 1, "l<nil>", "function load", fmt.Sprintf(library, longer, ""))
	for range 15_000 { // together these exceed the entry's shared step budget
		expect(s, 2, "<nil> <nil>", "eval", costly, "0")
	}
	for range 3 {
		expect(s, 2, ownLimitError, "eval", endless, "0")
	}
	expect(s, 2, "<nil> <nil>", "eval", "for i = 1, 3000 do "+costly+" end", "0")
	expect(s, 2, sharedLimitError, "eval", endless, "0")
	expect(s, 2, sharedLimitError, "eval", "redis.call('set', 'k', 10) "+longer, "0")
	expect(s, 2, sharedLimitError, "fcall", "f", "0")
	expect(s, 2, sharedLimitError, "function load", "replace", fmt.Sprintf(library, "", longer))
	expect(s, 2, "1 <nil>", "eval", "return redis.call('incr', 'k')", "0")

	restore(t, restored, s)
	for _, s := range []*store{s, restored} {
		expect(s, 3, ownLimitError, "eval", endless, "0")
		expect(s, 3, "<nil> <nil>", "fcall", "f", "0")
	}
}

// TestTransactionOfEndlessScripts checks that the transaction budget limits how long endless scripts block the group: only four
// may run up to their own step limit.
func TestTransactionOfEndlessScripts(t *testing.T) {
	withStreamClients(t, func(_ *servertest.Cluster, start func(int, string) *streamClient) {
		c := start(1, makeLarge+"; multi"+strings.Repeat(`; eval "redis.call('incr', 'n') `+endless+`" 0`, 100)+
			`; eval "return redis.call('incr', 'n')" 0; exec`)
		c.expect(":1000001 +OK" + strings.Repeat(" +QUEUED", 101))
		got := show(t, c.In, "exec")
		if strings.Count(got, ownLimitError) != 4 || strings.Count(got, errTransactionSteps.Error()) != 97 {
			t.Errorf("EXEC = %s, want 4 script limit errors and 97 transaction limit errors", got)
		}
		for node := range 3 {
			start(node, "get n").expect("$-1")
		}
	})
}

// BenchmarkEndlessScript measures how long a script takes to exhaust its steps, for several workloads.
func BenchmarkEndlessScript(b *testing.B) {
	for _, kind := range [][2]string{
		{"empty", "while true do end"},
		{"arithmetic", "local x = 0 while true do x = x * 1.5 + 1 - x end"},
		{"calls", "local function f(a) return a end while true do f(1) end"},
		{"large table", "local t = {} for i = 1, 3e5 do t['k' .. i] = 1 end while true do for _ in pairs(t) do end end"},
		{"full table", "local t, n = {}, 2^16 for i = 1, 1e9 do t['k' .. i] = 1 if i >= n then t['k' .. i - n + 1] = nil end end"},
		{"patterns", "local s = ('ab '):rep(1000) while true do s:gsub('%w+', 'x') end"},
		{"json", "while true do cjson.decode(cjson.encode({a = 1, b = {1, 2, 3}})) end"},
		{"reads", "while true do redis.call('get', 'k') end"},
		{"writes", "for i = 1, 1e9 do redis.call('set', i * 7919 % 1000003, 1, 'ex', 100) end"},
	} {
		b.Run(kind[0], func(b *testing.B) {
			for b.Loop() {
				if got := perform(b, newStore(), "eval", kind[1], "0"); !strings.HasPrefix(got, ownLimitError) {
					b.Fatal(got)
				}
			}
		})
	}
}
