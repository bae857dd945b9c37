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

// What values cost. These are constants, and not the sizes on this architecture, so that all replicas agree.
const (
	bytesPerStep   = 32   // bytes that are copied or compared in one step
	valueBytes     = 32   // a string's header, or an element of an array
	tableBytes     = 96   // an empty table
	fieldBytes     = 160  // an element outside the array, which gopher-lua keeps in two maps and a slice
	hashBytes      = 1536 // the room that gopher-lua makes with the first such element
	smallHashBytes = 512  // or this, if the table was created with room for fields
	fieldSteps     = 12   // to add such an element, or to find the next one
	arrayBytes     = 512  // and with the first element of the array
)

// Libraries is what the libraries of one Lua state remember.
type Libraries struct {
	meter    Meter
	random   func() uint64
	seeded   bool   // whether the script has called math.randomseed
	seed     uint64 // the state of the generator after that
	json     jsonSettings
	null     *lua.LUserData // cjson.null
	patterns map[string]*pattern
}

// Open sets the libraries as globals of L, and gives strings their methods. Until a script calls math.randomseed,
// math.random draws from random.
func Open(L *lua.LState, meter Meter, random func() uint64) *Libraries {
	l := &Libraries{meter: meter, random: random, null: L.NewUserData()}
	l.Reset()
	text, methods := l.stringLibrary(L), L.CreateTable(0, 1)
	methods.RawSetString("__index", text)
	L.SetMetatable(lua.LString(""), methods)
	L.SetGlobal("table", l.tableLibrary(L))
	L.SetGlobal("string", text)
	L.SetGlobal("math", l.mathLibrary(L))
	L.SetGlobal("cjson", l.jsonLibrary(L, &l.json))
	L.SetGlobal("struct", l.structLibrary(L))
	L.SetGlobal("cmsgpack", l.msgpackLibrary(L))
	L.SetGlobal("bit", l.bitLibrary(L))
	return l
}

// Reset forgets the settings, the seed and the patterns of a script. Call it before the state runs another one.
func (l *Libraries) Reset() {
	l.seeded, l.json, l.patterns = false, defaultJSON(), nil
}

// A function pushes its results and returns their number.
type function struct {
	name string
	run  func(call) int
}

// library returns a table that has the functions in the given order.
func (l *Libraries) library(L *lua.LState, functions []function) *lua.LTable {
	t := L.CreateTable(0, len(functions))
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
