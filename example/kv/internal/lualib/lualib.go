// Package lualib implements the Lua libraries available to Redis scripts: string, table, math, cjson, cmsgpack, struct and bit.
//
// Results match Redis 7.0 on linux/amd64, and are identical on every architecture because each replica runs the script. Every
// function charges its work to a [Meter]. The gopher-lua libraries have none of these properties.
package lualib

import (
	"math"

	lua "github.com/yuin/gopher-lua"
)

// A Meter enforces a script's CPU and memory limits.
type Meter interface {
	// Spend is called before doing work or allocating memory, and raises a Lua error if a limit is exceeded. A step takes about as
	// long as one VM instruction. Both arguments must be in [0, math.MaxInt32].
	Spend(steps, bytes int)
}

// noMeter is a Meter for work that is not charged to any script.
type noMeter struct{}

func (noMeter) Spend(int, int) {}

// Costs are fixed rather than derived from this architecture's type sizes, so that all replicas agree.
const (
	bytesPerStep = 32  // bytes that are copied or compared in one step
	valueBytes   = 32  // a string's header, or an element of an array with its value
	tableBytes   = 112 // an empty table
	tableSteps   = 8
	fieldBytes   = 128 // a hash slot, including its key, value and map entry
	fieldSteps   = 4   // inserting a key into the hash part
	pairSteps    = 5   // one iteration step in a library function, usually a cache miss in a large table
)

// Libraries holds the library state of one Lua interpreter.
type Libraries struct {
	StringMeta *Table // the metatable of strings

	meter    Meter
	random   func() *Generator
	json     jsonSettings
	null     *lua.LUserData // cjson.null
	patterns map[string]*pattern
}

// Open registers the libraries in globals. Their functions take arguments on L's stack. random returns the running script's generator.
func Open(L *lua.LState, globals *Table, meter Meter, random func() *Generator) *Libraries {
	l := &Libraries{StringMeta: new(Table), meter: meter, random: random, null: L.NewUserData()}
	l.Reset()
	text := l.stringLibrary(L)
	l.StringMeta.RawSetString("__index", text)
	globals.RawSetString("table", l.tableLibrary(L))
	globals.RawSetString("string", text)
	globals.RawSetString("math", l.mathLibrary(L))
	globals.RawSetString("cjson", l.jsonLibrary(L, &l.json))
	globals.RawSetString("struct", l.structLibrary(L))
	globals.RawSetString("cmsgpack", l.msgpackLibrary(L))
	globals.RawSetString("bit", l.bitLibrary(L))
	return l
}

// Reset restores the cjson defaults and clears the pattern cache. Call it between scripts.
func (l *Libraries) Reset() {
	l.json, l.patterns = defaultJSON(), nil
}

// A function is a named library function. run pushes the results and returns their count.
type function struct {
	name string
	run  func(call) int
}

func (l *Libraries) library(L *lua.LState, functions []function) *Table {
	t := new(Table)
	for _, f := range functions {
		t.RawSetString(f.name, l.function(L, f.run))
	}
	return t
}

func (l *Libraries) function(L *lua.LState, run func(call) int) *lua.LFunction {
	return L.NewFunction(func(L *lua.LState) int {
		l.meter.Spend(2+L.GetTop(), 0)
		return run(call{L, l})
	})
}

func spend(m Meter, steps, bytes int64) {
	m.Spend(int(min(steps, math.MaxInt32)), int(min(bytes, math.MaxInt32)))
}

// invoke calls a function and returns its first result.
func invoke(L *lua.LState, f lua.LValue, args ...lua.LValue) lua.LValue {
	L.Push(f)
	for _, arg := range args {
		L.Push(arg)
	}
	L.Call(len(args), 1)
	result := L.Get(-1)
	L.Pop(1)
	return result
}
