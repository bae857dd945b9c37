package script

import (
	"errors"
	"fmt"
	"runtime"
	"strings"
	"testing"
)

const testSteps, testBytes = 300_000, 2 << 20

// runWithSmallBudget runs a script with a small budget, and also returns the remaining budget.
func runWithSmallBudget(t *testing.T, e *Engine, source string) (response any, left meter, err error) {
	t.Helper()
	s, err := e.Compile(source, "s")
	if err != nil {
		t.Fatal(err)
	}
	response, err = e.withMachine(Call{Host: echo{}}, func(m *machine) (any, error) {
		m.steps, m.bytes = testSteps, testBytes
		defer func() { left = m.meter }()
		return m.callForResponse("s", m.expose(&function{prototype: s.body, globals: m.globals}))
	})
	return response, left, err
}

func TestEveryLibraryCallIsBounded(t *testing.T) {
	const wide = "local t = {1} for i = 1, 15 do t = {t, t, t, t, t, t, t, t} end "
	const long = "local s, t = ('a'):rep(1e5), {} for i = 1, 1e3 do t[i] = s end "
	for _, source := range []string{
		`('abc'):rep(2^31 - 1)`,
		`('a'):rep(60):find(('a*'):rep(30) .. 'b')`,
		`('a'):rep(60):match(('.-'):rep(30) .. 'b')`,
		`('a'):rep(60):gmatch(('a?'):rep(60) .. 'b')()`,
		`('('):rep(1e5):find('%b()')`,
		`('a'):rep(1e5):find('(.*)%1b')`,
		`('a'):rep(1e6):find(('a'):rep(1e5) .. 'b', 1, true)`,
		`('a'):find(('a-'):rep(5e5))`,
		`('a'):rep(1e4):gsub('', ('b'):rep(1e4))`,
		`('a'):rep(1e5):gsub('.+', ('%0'):rep(1e4))`,
		long + `string.format(('%s'):rep(30)` + strings.Repeat(", s", 30) + `)`,
		long + `table.concat(t)`,
		long + `table.sort(t)`,
		long + `cjson.encode(t)`,
		long + `cmsgpack.pack(t)`,
		wide + `cjson.encode(t)`,
		wide + `cmsgpack.pack(t)`,
		`table.insert({}, -2^31, 1)`,
		`cjson.encode_sparse_array(false, 0) cjson.encode({[2^31 - 1] = 1})`,
		`cjson.decode('[' .. ('{"a":1},'):rep(1e5) .. '1]')`,
		`cmsgpack.unpack('\221\255\255\255\255' .. ('\145\1'):rep(1e5))`,
		`struct.pack(('x'):rep(1e6))`,
		`for i = 1, 1e4 do math.sin(1e300) end`,
		`for i = 1, 1e4 do math.fmod(1e300, 1e-300) end`,
		`for i = 1, 1e4 do string.format('%.99f', 1e308) end`,
		`for i = 1, 1e4 do cjson.new() end`,
		`local t = {} for i = 1, 1024 do t[-i] = i end for i = 1, 1e4 do t[-i], t[-i - 1024] = nil, i end`,
		`local t = {} for i = 1, 3e4 do t[i] = i end t[1] = nil for i = 1, 1e3 do t[-i] = 1 t[-i] = nil t[i / 7] = nil end`,
		`local t = {} for i = 1, 4e3 do t[-i] = i end for k in pairs(t) do t[k] = nil end for i = 1, 1e3 do next(t) end`,
		`local t = {} for i = 1, 1e3 do t[-i] = i end for i = 1, 50 do table.maxn(t) end`,
	} {
		if source[0] == '(' {
			source = "return " + source
		}
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, _, err := runWithSmallBudget(t, new(Engine), source)
		runtime.ReadMemStats(&after)
		if !errors.Is(err, errSteps) && !errors.Is(err, errBytes) {
			t.Errorf("%s: got %v, want a step or memory limit error", source, err)
		}
		if allocated := after.TotalAlloc - before.TotalAlloc; allocated > 8*testBytes {
			t.Errorf("%s allocated %d bytes, with a limit of %d", source, allocated, testBytes)
		}
	}
}

func TestNestingLimitIgnoresSettings(t *testing.T) {
	for source, want := range map[string]string{
		`local t = {} t[1] = t cjson.encode_max_depth(1e9) cjson.encode(t)`: "excessive nesting (4001)",
		`cjson.decode_max_depth(1e9) cjson.decode(('['):rep(1e5))`:          "too many nested data structures (4001)",
		`cmsgpack.unpack(('\145'):rep(1e5))`:                                "stack overflow",
	} {
		if got := evaluate(new(Engine), source); !strings.Contains(got, want) {
			t.Errorf("%s: %s, want %q", source, got, want)
		}
	}
}

func TestLibraryStateIsResetBetweenScripts(t *testing.T) {
	e := new(Engine)
	run := func() string {
		return fmt.Sprint(runWithSmallBudget(t, e, `local seen = cjson.encode(1/3) .. ('ab'):match('a(.)') cjson.encode_number_precision(2) return seen`))
	}
	if first, second := run(), run(); second != first {
		t.Errorf("second run: result, steps and bytes = %s, want %s", second, first)
	}
}
