package lualib

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math"
	"runtime"
	"strings"
	"testing"

	lua "github.com/yuin/gopher-lua"
)

// The answers of the libraries are compared with those of Redis in example/kv.

// budget is a meter that raises an error when it is used up.
type budget struct {
	L            *lua.LState
	steps, bytes int64
}

func (b *budget) Spend(steps, bytes int) {
	if b.steps, b.bytes = b.steps-int64(steps), b.bytes-int64(bytes); steps < 0 || bytes < 0 {
		b.L.RaiseError("a negative price")
	}
	if b.steps < 0 || b.bytes < 0 {
		b.L.RaiseError("over the bound")
	}
}

const testSteps, testBytes = 300_000, 2 << 20

func open(t *testing.T) (*lua.LState, *Libraries) {
	L := lua.NewState(lua.Options{SkipOpenLibs: true})
	t.Cleanup(L.Close)
	return L, Open(L, &budget{L, testSteps, testBytes}, func() uint64 { return 1 << 63 })
}

func TestEveryCallIsBounded(t *testing.T) {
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
	} {
		L, _ := open(t)
		if source[0] == '(' {
			source = "return " + source
		}
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		err := L.DoString(source)
		runtime.ReadMemStats(&after)
		if err == nil || !strings.Contains(err.Error(), "over the bound") {
			t.Errorf("%s: %v, want it to end at the bound", source, err)
		}
		if taken := after.TotalAlloc - before.TotalAlloc; taken > 8*testBytes {
			t.Errorf("%s has allocated %d bytes, with a bound of %d", source, taken, testBytes)
		}
	}
}

func TestNestingIsBoundedWhateverTheSettings(t *testing.T) {
	for source, want := range map[string]string{
		`local t = {} t[1] = t cjson.encode_max_depth(1e9) cjson.encode(t)`: "excessive nesting (4001)",
		`cjson.decode_max_depth(1e9) cjson.decode(('['):rep(1e5))`:          "too many nested data structures (4001)",
		`cmsgpack.unpack(('\145'):rep(1e5))`:                                "stack overflow",
	} {
		L, _ := open(t)
		if err := L.DoString(source); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", source, err, want)
		}
	}
}

func TestResetForgetsAScript(t *testing.T) {
	L, l := open(t)
	meter := l.meter.(*budget)
	run := func() string {
		*meter = budget{L, testSteps, testBytes}
		if err := L.DoString(`local seen = cjson.encode(1/3) .. math.random() .. ('ab'):match('a(.)')
			cjson.encode_number_precision(2) math.randomseed(1) return seen`); err != nil {
			t.Fatal(err)
		}
		return fmt.Sprint(L.Get(-1), meter.steps, meter.bytes)
	}
	first := run()
	l.Reset()
	if second := run(); second != first {
		t.Errorf("result, steps and bytes are %s, and the first time %s", second, first)
	}
}

type unbounded struct{}

func (unbounded) Spend(int, int) {}

// TestMathIsTheSameEverywhere fails on a processor, or with a release of Go, that would compute other bits.
func TestMathIsTheSameEverywhere(t *testing.T) {
	functions := []func(float64) float64{exp, log, log10, sin, cos, tan, asin, acos, sinh, cosh, tanh,
		func(x float64) float64 { return atan2(x, -0.3) },
		func(x float64) float64 { return Power(unbounded{}, 1.1, x) },
		func(x float64) float64 { return Power(unbounded{}, x, -7) },
		func(x float64) float64 { return settle(Modulo(x, 0.7)) },
	}
	arguments := []float64{0, 1, 5e-324, 1e-300, 709.7, 745, 1e22, math.MaxFloat64, math.Inf(1)}
	for i := range 60 {
		arguments = append(arguments, float64(i*i*i+1)/7001)
	}
	var results []byte
	for _, f := range functions {
		for _, x := range arguments {
			results = binary.BigEndian.AppendUint64(results, math.Float64bits(f(x)))
			results = binary.BigEndian.AppendUint64(results, math.Float64bits(f(-x)))
		}
	}
	if got, want := fmt.Sprintf("%.8x", sha256.Sum256(results)), "f60ec9c7ffd9c0c4"; got != want {
		t.Errorf("the digest of the results is %s, want %s", got, want)
	}
}
