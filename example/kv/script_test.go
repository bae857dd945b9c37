package main

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/example/kv/internal/script"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/smtest"
)

// perform runs a command whose arguments may contain spaces, and returns its response or error as a string.
func perform(t testing.TB, s *store, words ...string) string {
	t.Helper()
	c, call, err := commands.resolve(words)
	if err != nil {
		t.Fatal(words, err)
	}
	var response any
	if c.isRead {
		response, err = s.Query(call)
	} else {
		response, err = s.Apply(statemachine.Meta{Time: recorded}, call)
	}
	if err != nil {
		return err.Error()
	}
	return fmt.Sprint(response)
}

func TestScriptAndFunctionCommands(t *testing.T) {
	s := newStore()
	s.SetDatabases(1<<databaseCount - 1)
	const library = "#!lua name=l\nlocal n = 0 redis.register_function('f', function(k, a) n = n + 1 return {n, k[1], a[1]} end)"
	for _, step := range [][]string{
		{"eval", "return redis.call('time')", "0", fmt.Sprintf("[%d 0]", recorded.Unix())},
		{"eval_ro", "return redis.call('time')[2]", "0", "0"},
		{"eval_ro", "return redis.pcall('del', 'k')", "0", "ERR Write commands are not allowed from read-only scripts."},
		{"eval", "redis.call('select', 3) redis.call('set', 'k', 3) return redis.call('get', 'k')", "0", "3"},
		{"get", "k", "<nil>"},
		{"eval", "return {redis.call('blmpop', 0, 1, 'k', 'left') == false, redis.call('ping')}", "0", "[1 PONG]"},
		{"eval", "redis.call('set', 'k', 1) error({err = 'my own'})", "0", "my own script: "},
		{"get", "k", "1"},
		{"function", "load", library, "l"},
		{"function", "load", library, "ERR Library 'l' already exists"},
		{"fcall", "f", "1", "k", "a", "[1 k a]"},
		{"fcall", "F", "1", "k", "a", "[1 k a]"},
		{"fcall_ro", "f", "0", "ERR Can not execute a script with write flag"},
		{"function", "load", "#!lua name=m\nredis.register_function('g', function() return type(redis.replicate_commands) end)", "m"},
		{"fcall", "g", "0", "nil"},
		{"eval", "return type(redis.replicate_commands)", "0", "function"},
		{"eval", "return redis.call('scan', '-0')", "0", "[0 [k]]"},
		{"scan", "-0", errCursor.Error()}, // as in release 5b328008
		{"function", "delete", "l", "OK"},
		{"fcall", "f", "0", "ERR Function not found"},
	} {
		words, want := step[:len(step)-1], step[len(step)-1]
		if got := perform(t, s, words...); !strings.HasPrefix(got, want) {
			t.Errorf("%q: got %s, want %s", words, got, want)
		}
	}
}

// TestAbortedScriptChangesNothing checks that an aborted script leaves the same state as only loading the script.
func TestAbortedScriptChangesNothing(t *testing.T) {
	const source = `
		redis.call('hset', 'h', 'f', 2) redis.call('rpop', 'l') redis.call('persist', 'e') redis.call('zadd', 'z', 2, 'm')
		redis.call('xadd', 'x', '*', 'f', 2) redis.call('xreadgroup', 'group', 'g', 'c', 'streams', 'x', '>') redis.call('sadd', 'new', 1)
		redis.call('move', 'h', 5) redis.call('swapdb', 0, 7) redis.call('flushall') math.random()
		pcall(string.rep, 'x', 2^29)`
	aborted, other := newStore(), newStore()
	for _, s := range []*store{aborted, other} {
		s.SetDatabases(1<<databaseCount - 1)
		for line := range strings.SplitSeq("hset h f 1,rpush l a b,set e 1 px 10,zadd z 1 m,xadd x * f 1,xgroup create x g 0", ",") {
			perform(t, s, strings.Fields(line)...)
		}
	}
	perform(t, other, "script", "load", source)
	if got := perform(t, aborted, "eval", source, "0"); !strings.HasSuffix(got, "it has changed nothing") {
		t.Fatalf("EVAL = %s, want an abort", got)
	}
	if !bytes.Equal(snapshot(t, aborted), snapshot(t, other)) || !aborted.NextWake().Equal(other.NextWake()) {
		t.Error("the script has changed the state")
	}
}

// The sequence of math.random must continue after a restore. The expected numbers come from a newly started Redis server.
func TestRandomSequenceSurvivesRestore(t *testing.T) {
	s, restored := newStore(), newStore()
	perform(t, s, "function", "load", "#!lua name=l\nredis.register_function('f', function() return math.random(1e9) end)")
	if perform(t, s, "eval", "return 1", "0"); s.usesGenerator() {
		t.Error("a script without math.random added a section to the snapshot")
	}
	got := []string{perform(t, s, "eval_ro", "return math.random(1e9)", "0"), perform(t, s, "fcall", "f", "0")}
	perform(t, s, "script", "flush")
	perform(t, s, "flushall")
	restore(t, restored, s)
	if got = append(got, perform(t, restored, "fcall", "f", "0")); strings.Join(got, " ") != "396464774 840485370 353336098" {
		t.Errorf("random numbers = %v, want [396464774 840485370 353336098]", got)
	}
}

// KEYS and SCAN must not delete expired keys while iterating. Otherwise they would skip live keys, depending on the tree's shape.
func TestScriptsListKeysAmongExpiredOnes(t *testing.T) {
	for _, list := range []string{"redis.call('keys', '*')", "redis.call('scan', 0, 'count', 5000)[2]"} {
		s := newStore()
		perform(t, s, "eval", "for i = 1, 1000 do redis.call('set', i .. 'a', 1, 'px', 1) redis.call('set', i .. 'b', 1) end", "0")
		got, err := s.Apply(statemachine.Meta{Time: recorded.Add(time.Second)}, server.NewCommand("eval", "return #"+list, "0"))
		if got != int64(1000) || err != nil {
			t.Errorf("%s: %v keys, %v; want 1000", list, got, err)
		}
	}
}

func TestScriptsAreChargedForExpiredKeys(t *testing.T) {
	s := newStore()
	perform(t, s, "eval", "for i = 1, 1000 do redis.call('set', i, 1, 'px', 1) end", "0")
	for _, words := range [][]string{{"randomkey"}, {"keys", "*"}, {"scan", "0", "count", "1000"}} {
		var paid spent
		h := host{request: request{store: s, database: &s.databases[0], now: recorded.UnixMilli() + 1000}}
		if _, err := h.Run(words, &paid); err != nil || paid.steps < 1000 {
			t.Errorf("%s was charged %d steps, error %v; want at least 1000 steps", words, paid.steps, err)
		}
	}
}

// TestScriptCommandsAreMetered runs short scripts whose commands would take minutes or gigabytes without a limit.
func TestScriptCommandsAreMetered(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	for _, source := range []string{
		"for i = 1, 1000 do redis.call('setrange', 'k' .. i, 30e6, 'x') end",
		"redis.call('setrange', 'k', 30e6, 'x') for i = 1, 1000 do redis.call('copy', 'k', i) redis.call('append', i, 'x') end",
		"redis.call('set', ('a'):rep(1e6), 1) redis.call('keys', '*' .. ('a'):rep(5e5) .. 'b')",
		"redis.call('sadd', 's', ('a'):rep(1e6)) redis.call('sscan', 's', 0, 'match', '*' .. ('a'):rep(5e5) .. 'b')",
		"for i = 1, 5000 do redis.call('sadd', 's', i) end for i = 1, 1e5 do redis.call('sintercard', 2, 's', 's', 'limit', 1) end",
	} {
		if got := perform(t, newStore(), "eval", source, "0"); !strings.HasPrefix(got, script.ErrAborted.Error()) {
			t.Errorf("%s = %s, want ErrAborted", source, got)
		}
	}
	for name := range extraCosts {
		if commands[name] == nil {
			t.Errorf("extraCosts lists the unknown command %s", name)
		}
	}
}

// TestLargeScriptStaysWithinLimits checks that a job queue's script can move 10,000 jobs, with eight commands each, within the limits.
func TestLargeScriptStaysWithinLimits(t *testing.T) {
	fulltest.Only(t)
	got := perform(t, newStore(), "eval", `
		for i = 1, 10000 do
			redis.call('hset', 'job:' .. i, 'data', cjson.encode({id = i, to = 'someone@example.com'}), 'delay', 1000)
			redis.call('zadd', 'delayed', 1.8e12 + i, i)
		end
		for _, id in ipairs(redis.call('zrangebyscore', 'delayed', 0, 'inf')) do
			local job = cjson.decode(redis.call('hget', 'job:' .. id, 'data'))
			redis.call('zrem', 'delayed', id)
			redis.call('lpush', 'wait', job.id)
			redis.call('hset', 'job:' .. id, 'delay', 0)
			redis.call('xadd', 'events', 'maxlen', '~', 1000, '*', 'event', 'waiting', 'job', id)
			redis.call('publish', 'jobs', id)
		end
		return redis.call('llen', 'wait')`, "0")
	if got != "10000" {
		t.Errorf("EVAL = %s, want 10000", got)
	}
}

// TestRestoredStoreEvictsTheSameScript checks that the script cache's eviction order survives a restore. It also pins the cache size.
func TestRestoredStoreEvictsTheSameScript(t *testing.T) {
	s, restored := newStore(), newStore()
	source := func(i int) string { return "return " + strconv.Itoa(i) }
	for i := range 10_000 {
		s.scripts.use(script.Digest(source(i)), source(i))
	}
	perform(t, s, "evalsha", script.Digest(source(0)), "0")
	restore(t, restored, s)
	for _, s := range []*store{s, restored} {
		perform(t, s, "eval", source(-1), "0")
		if got := perform(t, s, "script", "exists", script.Digest(source(0)), script.Digest(source(1)), script.Digest(source(2))); got != "[1 0 1]" {
			t.Errorf("SCRIPT EXISTS = %s, want [1 0 1]", got)
		}
	}
}

func TestScriptsKeepReplicasEqual(t *testing.T) {
	fulltest.Only(t)
	useOneSeed(t)
	checkScriptsOnReplicas(t)
}

func TestScriptsKeepReplicasEqualWithAllSeeds(t *testing.T) {
	proctest.Long(t)
	checkScriptsOnReplicas(t)
}

// checkScriptsOnReplicas checks that interpreter state cannot make replicas diverge. Some scripts try to modify that state, and
// others write it to the store.
func checkScriptsOnReplicas(t *testing.T) {
	sources := []string{
		"math.randomseed(7) cjson.encode_max_depth(1) redis.setresp(3) return tostring({})",
		"pcall(rawset, _G, 'x', 1) pcall(table.insert, redis, 1) pcall(setmetatable, string, {}) getmetatable('').x = 1",
		"KEYS.x = 1 setfenv(1, {}) return 1",
		"coroutine.wrap(function() coroutine.yield() end)() local s = ('x'):rep(2000) .. 'y'",
		"local all = {} for k in pairs(_G) do all[#all+1] = k end for k in pairs(redis) do all[#all+1] = k end " +
			"return redis.call('set', 'names', table.concat(all))",
		"return redis.call('rpush', 'seen', math.random(1e9), tostring(type), cjson.encode({{redis.call('get', 'none')}}), gcinfo())",
		"redis.call('sadd', 's', math.random(9), math.random(9)) return redis.call('rpush', 'seen', redis.call('srandmember', 's'))",
		"redis.call('zadd', 'z', '-0', ('m'):rep(65)) return redis.call('rpush', 'seen', redis.call('zscore', 'z', ('m'):rep(65)))",
		"redis.call('del', 'seen') return ('x'):rep(2^29)",
	}
	draw := func(r *rand.Rand) (statemachine.Request, error) {
		source := sources[r.IntN(len(sources))]
		library := "#!lua name=l\nredis.register_function{function_name='f', description='d', callback=function() " + source + " end}"
		return statemachine.Request{Command: [][]byte{
			client.Command("eval", source, "0"), client.Command("eval", source, "0"), client.Command("evalsha", script.Digest(source), "0"),
			client.Command("function load", "replace", library), client.Command("fcall", "f", "0"),
		}[r.IntN(5)]}, nil
	}
	smtest.CheckMachine(t, newFixedClockMachine, draw)
}

// BenchmarkLockScript takes and releases a lock among 100,000 keys that expire.
func BenchmarkLockScript(b *testing.B) {
	s := newStore()
	for i := range 100_000 {
		perform(b, s, "set", strconv.Itoa(i), "v", "ex", "1000")
	}
	digest := perform(b, s, "script", "load", `if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) end
		return redis.call('set', KEYS[1], ARGV[1], 'nx', 'px', 30000)`)
	call, meta := server.NewCommand("evalsha", digest, "1", "lock", "token"), statemachine.Meta{Time: recorded.Add(time.Second)}
	for b.Loop() {
		if _, err := s.Apply(meta, call); err != nil {
			b.Fatal(err)
		}
	}
}
