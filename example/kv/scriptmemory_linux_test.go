package main

import (
	"os"
	"regexp"
	"runtime/debug"
	"strconv"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/statemachine"
)

// scriptResidentMax is the limit documented in example/kv/scripts.md, in MiB. It covers the 256 MiB of a script, and one copy of the
// 320 MiB of arguments that its remaining steps allow.
const scriptResidentMax = 600

// shortArgumentsResidentMax is the lower limit for scripts whose arguments have at most 32 MiB.
const shortArgumentsResidentMax = 544

// These prefixes consume most of a script's memory budget, so that later allocations add to the peak.
const (
	fill         = "local held = ('x'):rep(240 * 2^20) "
	withArgument = "local held = ('X'):rep(220 * 2^20) local s = held:sub(1, 32 * 2^20) "
	longest      = "local s = loadstring('local a = ... return a' .. ('..a'):rep(62))(('X'):rep(3.95 * 2^20)) " // leaves more steps than rep
	half         = "local s = ('X'):rep(127 * 2^20) "                                                           // the longest argument that fits in the budget twice
)

// largeScripts has a script for each kind of allocation. Each uses nearly its entire budget.
var largeScripts = [][2]string{
	{"one string", "return #('x'):rep(255 * 2^20)"},
	{"many strings", "local t, s = {}, ('x'):rep(500) for i = 1, 1e9 do t[i] = s .. i end"},
	{"concatenation", "local s, p = '', ('x'):rep(1e5) while true do s = s .. p end"},
	{"table.concat ended", "local t, s = {}, ('x'):rep(1e5) for i = 1, 1e4 do t[i] = s end return #table.concat(t)"},
	{"table.concat long", "local t, s = {}, ('x'):rep(1e5) for i = 1, 2600 do t[i] = s end return #table.concat(t)"},
	{"table.concat short", "local t, s = {}, ('x'):rep(250) for i = 1, 9e5 do t[i] = s end return #table.concat(t)"},
	{"gsub", "return #('x'):rep(1.068e6):gsub('x', ('y'):rep(250))"},
	{"format", "local s = ('x'):rep(6e7) return #string.format('%s%s%s', s, s, s)"},
	{"reverse", "local held = ('x'):rep(1.2e8) return #('x'):rep(7e7):reverse()"},
	{"cjson.encode", "local t, s = {}, ('x'):rep(250) for i = 1, 4e5 do t[i] = s end return #cjson.encode(t)"},
	{"cjson.decode", "return #cjson.decode('[' .. ('[1],'):rep(2e6) .. '1]')"},
	{"cmsgpack", "local t, s = {}, ('x'):rep(250) for i = 1, 8e5 do t[i] = s end return #cmsgpack.pack(t)"},
	{"patterns", "for i = 1, 1e9 do ('x'):find(('a?'):rep(1e4) .. i) end"},
	{"array", "local held = ('x'):rep(1.2e8) local t = {} for i = 1, 1e9 do t[i] = i end"},
	{"fields", "local held = ('x'):rep(1.2e8) local t = {} for i = 1, 1e9 do t[i + 0.5] = i end"},
	{"tables", "local t for i = 1, 1e9 do t = {t} end"},
	{"closures", "local f for i = 1, 1e9 do local g = f f = function() return g end end"},
	{"coroutines", "local t = {} for i = 1, 1e9 do t[i] = coroutine.wrap(function() coroutine.yield() end) t[i]() end"},
	{"stacks", "local function f(n) if n == 0 then coroutine.yield() else f(n - 1) end end " +
		"local t = {} for i = 1, 1e9 do t[i] = coroutine.wrap(f) t[i](1e4) end"},
	{"loadstring", "local t, s = {}, ('a=a+1 '):rep(1e4) for i = 1, 1e9 do t[i] = loadstring(s) end"},
	{"error", "error(('x'):rep(1.2e8))"},
	{"error of an argument", withArgument + "collectgarbage(s)"},
	{"error of a library", withArgument + "cjson.encode_keep_buffer(s)"},
	{"command name", withArgument + "redis.call(s)"},
	{"read argument", withArgument + "for i = 1, 1e9 do redis.call('exists', s) end"},
	{"error of a read", withArgument + "redis.call('xpending', 'k', s)"},
	{"error of a write", withArgument + "redis.call('expire', 'k', 1, s)"},
	{"write argument", withArgument + "redis.call('set', 'k', s)"},
	{"long name", longest + "redis.call(s)"},
	{"long read", longest + "redis.call('exists', s)"},
	{"long write", longest + "redis.call('set', s, 1)"},
	{"long option", longest + "redis.call('zrange', 'k', 0, 1, s)"},
	{"long number", longest + "redis.call('lrange', 'k', 0, s)"},
	{"long pattern", longest + "redis.call('keys', s)"},
	{"long error of a read", longest + "redis.call('xpending', s, s:sub(1, 6e7))"},
	{"long error of an argument", longest + "collectgarbage(s)"},
	{"long error of a library", longest + "cjson.encode_keep_buffer(s)"},
	{"long scores", longest + "redis.call('zcount', 'k', s:sub(1, 6e7), s)"},
	{"long keys", longest + "redis.call('mget', s:sub(1, 6e7), s)"},
	{"long copied option", "local s = ('X'):rep(85 * 2^20) redis.call('expire', 'k', 1, s)"},
	{"long copied keys", "local s = ('X'):rep(85 * 2^20) redis.call('smove', s, s:sub(2), 1)"},
	{"long unpaid keys", longest + "local n = 8e7 redis.call('del', s:sub(1, n), s:sub(2, n), s:sub(3, n), s:sub(4, n))"},
	{"half stored", half + "redis.call('sadd', s, 1)"},
	{"half error of a read", half + "redis.call('xpending', 'k', s)"},
	{"half error of a write", half + "redis.call('expire', 'k', 1, s)"},
	{"half error of a group", half + "redis.call('xreadgroup', 'group', 'g', 'c', 'streams', s, '>')"},
	{"half error of an argument", half + "collectgarbage(s)"},
	{"half error of a library", half + "cjson.encode_keep_buffer(s)"},
	{"stored groups", "local held = ('x'):rep(2e8) for i = 1, 1e9 do redis.call('xgroup', 'create', i, 'g', 0, 'mkstream') end"},
	{"stored keys", fill + "for i = 1, 1e9 do redis.call('zadd', i, 1, 1) end"},
	{"stored strings", "for i = 1, 1e9 do redis.call('setrange', i, 1e7, 'x') end"},
	{"command response", fill + "redis.call('sadd', 's', 'x') redis.call('srandmember', 's', -4e6)"},
	{"command responses", "redis.call('setrange', 'k', 3e7, 'x') local t = {} for i = 1, 1e9 do t[i] = redis.call('mget', 'k', 'k') end"},
	{"response of strings", fill + "return held:sub(1, 3.3e7)"},
	{"response of tables", fill + "local t, u = {}, {} for i = 1, 1100 do t[i], u[i] = i + 1000, t end return u"},
}

// BenchmarkScriptMemory reports by how much a script raises the peak resident memory of a process whose GOMEMLIMIT leaves it 256 MiB.
func BenchmarkScriptMemory(b *testing.B) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(256 << 20))
	for _, s := range largeScripts {
		b.Run(s[0], func(b *testing.B) {
			peak := 0
			for b.Loop() {
				peak = max(peak, residentGrowth(b, s[1]))
			}
			b.ReportMetric(float64(peak), "peak-MiB")
			limit := shortArgumentsResidentMax
			if strings.HasPrefix(s[0], "long ") || strings.HasPrefix(s[0], "half ") {
				limit = scriptResidentMax
			}
			if peak > limit {
				b.Errorf("the script took %d MiB, want at most %d", peak, limit)
			}
		})
	}
}

// residentGrowth runs a script, including the encoding of its response, and returns the growth of the peak in MiB.
func residentGrowth(b *testing.B, source string) int {
	machine, err := service().NewMachine()
	if err != nil {
		b.Fatal(err)
	}
	debug.FreeOSMemory()
	if err := os.WriteFile("/proc/self/clear_refs", []byte("5"), 0); err != nil { // resets the peak
		b.Skip(err)
	}
	before := peakResident(b)
	response, err := machine.Apply(statemachine.Meta{Index: 1}, wire.AppendCommand(nil, "eval", [][]byte{[]byte(source), []byte("0")}))
	if start := string(response[:min(len(response), 200)]); err != nil || strings.Contains(start, "Error compiling") {
		b.Fatal(start, err)
	}
	return peakResident(b) - before
}

func peakResident(b *testing.B) int {
	status, err := os.ReadFile("/proc/self/status")
	if err != nil {
		b.Fatal(err)
	}
	kib, err := strconv.Atoi(string(regexp.MustCompile(`VmHWM:\s*(\d+)`).FindSubmatch(status)[1]))
	if err != nil {
		b.Fatal(err)
	}
	return kib >> 10
}
