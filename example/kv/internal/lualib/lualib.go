// Package lualib has the libraries that Redis gives to scripts: string, table, math, cjson, cmsgpack, struct and bit.
//
// They answer as those of Redis 7.0 on Linux and amd64 do, and the same on every architecture, because all replicas run
// a script. Every function charges its work to a [Meter]. The libraries of gopher-lua have none of these properties.
package lualib

import (
	"math"

	lua "github.com/yuin/gopher-lua"
)

// A Meter bounds a script.
type Meter interface {
	// Spend is called before work is done or memory is taken, and raises a Lua error if that is over the bound. A step
	// takes about as long as an instruction of the virtual machine. Both numbers are between 0 and math.MaxInt32.
	Spend(steps, bytes int)
}

// free is the meter of work that no script pays for.
type free struct{}

func (free) Spend(int, int) {}

// What values cost. These are constants, and not the sizes on this architecture, so that all replicas agree.
const (
	bytesPerStep = 32  // bytes that are copied or compared in one step
	valueBytes   = 32  // a string's header, or an element of an array with its value
	tableBytes   = 112 // an empty table
	tableSteps   = 8
	fieldBytes   = 128 // a slot outside the array, with its key, its value and its entry in a map
	fieldSteps   = 4   // to add a key there
	pairSteps    = 5   // for a library to go to the next key, which in a large table misses the processor's caches
)

// Libraries is what the libraries of one Lua state remember.
type Libraries struct {
	StringMeta *Table // the metatable of strings

	meter    Meter
	random   func() *Generator
	json     jsonSettings
	null     *lua.LUserData // cjson.null
	patterns map[string]*pattern
}

// Open adds the libraries to globals. They take their arguments on the stack of L.
// random returns the generator of the script that is running.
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

// Reset forgets the settings and the patterns of a script. Call it before the state runs another one.
func (l *Libraries) Reset() {
	l.json, l.patterns = defaultJSON(), nil
}

// A function pushes its results and returns their number.
type function struct {
	name string
	run  func(call) int
}

// library returns a table that has the functions in the given order.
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
