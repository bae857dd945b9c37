package script

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// echo responds to every command with the command's name and arguments.
type echo struct{}

func (echo) Run(words []string, _ Meter) (any, error) { return words, nil }
func (echo) Check([]string) error                     { return nil }
func (echo) Generator() *Generator                    { return new(Generator) }

func evaluate(e *Engine, source string) string {
	s, err := e.Compile(source, "s")
	if err != nil {
		return err.Error()
	}
	response, err := e.Run(s, Call{Host: echo{}})
	if err != nil {
		return err.Error()
	}
	return fmt.Sprint(response)
}

func TestLanguage(t *testing.T) {
	e := new(Engine)
	for _, c := range [][2]string{
		{"local a, b = 1, 2 a, b = b, a return {a, b}", "[2 1]"},
		{"local n = 0 local function up() n = n + 1 end pcall(error) up() return n", "1"},
		{"local f xpcall(function() local v = 7 f = function() return v end error() end, type) local a, b = 1, 2 return f()", "7"},
		{"local t = {} for i = 1, 3 do t[i] = function() return i end end return {t[1](), t[3]()}", "[1 3]"},
		{"local type = function(v) return type(v) end return type(1)", "number"},
		{"local function f(n) if n == 0 then return 'end' end return f(n - 1) end return f(50000)", "end"},
		{"local function f(n) if n == 0 then return 0 end return 1 + f(n - 1) end return f(15000)", "15000"},
		{"local function f(...) return select('#', ...), ... end return {f(1, 2), f(3, 4)}", "[2 2 3 4]"},
		{"local s = '' for i = 1, 20000 do s = s .. 'item number ' .. i end local a, b = s .. 'a', s .. 'b' return {#s, a:sub(-2), b:sub(-2)}",
			"[328894 0a 0b]"},
		{"local f = coroutine.wrap(function(a) return coroutine.yield(a + 1) * 2 end) return {f(1), f(5)}", "[2 10]"},
		{"local t = {3, 1, 2} table.sort(t, function(a, b) return a > b end) return t", "[3 2 1]"},
		{"local m = {__add = function() return 1 end, __index = function(_, k) return k end} local t = setmetatable({}, m) return t.x .. t + 2", "x1"},
		{"return {tostring(0/0), -7 % 3, 2^10, '10' + 1, 1/0 > 0, 2^63}", "[-nan 2 1024 11 1 -9223372036854775808]"},
		{"return redis.call('x', 0.1)", "[x 0.10000000000000001]"},
		{"local t = {}\nreturn t.a.b", "ERR user_script:2: attempt to index field 'a' (a nil value) script: s, on @user_script:2."},
		{"for _ in [[\n]] do end", "ERR user_script:2: attempt to call a string value script: s, on @user_script:2."},
		{"return {pcall(function() return ('x'):rep() end)}", "[<nil> user_script:1: bad argument #1 to 'rep' (number expected, got no value)]"},
		{"x = 1", "ERR user_script:1: Attempt to modify a readonly table script: s, on @user_script:1."},
		{"local function f() return 1 + f() end return {pcall(f)}", "[<nil> user_script:1: stack overflow]"},
		{"local function f() return " + strings.Repeat("not ", 50) + "f() end return {pcall(f)}", "[<nil> user_script:1: stack overflow]"},
		{"return {1, 2, [3] = 3}", "[1 2 3]"},
		{"return {[3] = 3, [2] = 0, unpack({1, 2})}", "[1 2 3]"},
		{"local t = {[2] = 'x', 'a', 'b'} t[2] = nil return {t[2] == nil, next(t, 1) == nil}", "[1 1]"},
		{"local function f() ('x'):gsub('.', f) end return {pcall(f)}", "[<nil> user_script:1: C stack overflow]"},
		{"return" + strings.Repeat(" -", 5000) + "1",
			"ERR Error compiling script (new function): user_script:1: chunk has too many syntax levels"},
		{"#!lua" + strings.Repeat(" flags=", 600) + "\nreturn 1", "ERR Invalid script shebang"},
		{"return #{" + strings.Repeat("1e-99, 0xe100, ", 4000) + "}", "8000"},
		{"return #{" + strings.Repeat("5e-324, ", 4000) + "}",
			"ERR Error compiling script (new function): user_script: the source has more than 1048576 bytes or 200000 tokens"},
		{strings.Repeat("f()", 70_000), "ERR Error compiling script (new function): user_script: the source has more than 1048576 bytes or 200000 tokens"},
	} {
		if got := evaluate(e, c[0]); got != c[1] {
			t.Errorf("%.200s:\n got %.200s\nwant %s", c[0], got, c[1])
		}
	}
}

// TestCacheCountsHeader checks that the cache of compiled scripts counts a long "#!lua" line, which it keeps alive.
func TestCacheCountsHeader(t *testing.T) {
	e, source := new(Engine), "#!lua"+strings.Repeat(" ", 4000)+"\nreturn 1"
	evaluate(e, source)
	if e.size < len(source) || len(e.compiled) != 1 {
		t.Error("want one cached script whose accounted size includes its header")
	}
}

// spender is a host whose commands consume most of a script's steps, so that tests reach the limit quickly.
type spender struct {
	echo
	leave int
}

func (s spender) Run(_ []string, m Meter) (any, error) {
	m.Spend(stepsMax-s.leave, 0)
	return nil, nil
}

func TestRunawayScriptsAreAborted(t *testing.T) {
	e := new(Engine)
	for _, source := range []string{
		"while true do end", "repeat until false", "for i = 1, 2, 0 do end for i = 2, 1, 0 do end", "for _ in type, 1 do end",
		"local function f() return f() end f()",
		"while true do pcall(function() while true do end end) end",
		"xpcall(function() while true do end end, function() return 1 end)",
		"coroutine.resume(coroutine.create(function() while true do end end))",
		"pcall(table.sort, {1, 2}, function() while true do end end)",
		"load(function() while true do end end)",
		"local s = 'x' while true do s = s .. s end",
		"local t = {} while true do t = {t} end",
		"while true do coroutine.wrap(function() coroutine.yield() end)() end",
		"while true do loadstring('return 1') end",
		"loadstring('return {' .. ('1e309,'):rep(500) .. '}')", "loadstring('return {' .. ('1e309,'):rep(500))",
		"local t = {} t[1], t[2] = t, t return t",
		"local s, t = ('x'):rep(1e6), {} for i = 1, 100 do t[i] = s end return t",
	} {
		s, err := e.Compile("redis.call('spend') "+source, "s")
		if err == nil {
			_, err = e.Run(s, Call{Host: spender{leave: 200_000}})
		}
		if !errors.Is(err, ErrAborted) || strings.Contains(err.Error(), "fault") {
			t.Errorf("%s: error = %v, want ErrAborted without an internal fault", source, err)
		}
	}
}

// TestCostsAreStable pins the budget and a script's cost. If either changes, nodes of two releases may diverge on the same log.
func TestCostsAreStable(t *testing.T) {
	body, _, err := compile(`
		local t, s = {1, 2, x = 3}, ''
		for i = 1, 300 do t[i], t['k' .. i], s = i % 7, function() return i end, s .. 'abcdefgh' end
		for k, v in pairs(t) do pcall(error, tostring(k)) end
		coroutine.wrap(loadstring('return 2^0.5'))()
		redis.call('set', redis.sha1hex(s), cjson.encode({s:find('h.a'), unpack(t)}))`, chunkNamed("=test"), 0)
	if err != nil {
		t.Fatal(err)
	}
	e := new(Engine)
	for range 2 { // with a new machine, and with a used one
		left, err := e.withMachine(Call{Host: echo{}}, func(m *machine) (any, error) {
			m.call(m.expose(&function{prototype: body, globals: m.globals}), nil)
			return [2]int{m.steps, m.bytes}, nil
		})
		if want := [2]int{24711945, 268122944}; left != want || err != nil {
			t.Errorf("steps and bytes left: %v, %v; want %v", left, err, want)
		}
	}
}
