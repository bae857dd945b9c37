package script

import (
	"strings"

	lua "github.com/yuin/gopher-lua"

	"github.com/connectraft/connect/example/kv/internal/lualib"
)

type value = lua.LValue

func nth(values []value, i int) value {
	if i < len(values) {
		return values[i]
	}
	return lua.LNil
}

func isTrue(v value) bool {
	switch v := v.(type) {
	case *lua.LNilType:
		return false
	case lua.LBool:
		return bool(v)
	}
	return true
}

// machine runs one script at a time. Machines are reused, because opening the libraries takes longer than most scripts. All mutable
// state is therefore in run, and tables that outlive a script are read-only.
type machine struct {
	state     *lua.LState // argument stack for lualib functions
	globals   *lualib.Table
	libraries *lualib.Libraries
	enter     lua.LGFunction

	libraryGlobals, libraryMeta, loading *lualib.Table // see openLoading
	scriptRedis, functionRedis           *lualib.Table // the "redis" global for EVAL and for FCALL

	run
}

// run is the state of one script execution.
type run struct {
	meter
	*thread       // the running thread
	host          Host
	coroutines    []*coroutine
	addresses     map[value]int
	longText      *strings.Builder // see join
	longTextCap   int              // capacity of longText that has been charged
	isRESP3       bool             // see redis.setresp
	responseBytes int
	registry      *registry // non-nil while a library body runs
}

func newMachine() *machine {
	m := new(machine)
	// The limits on calls and values keep scripts well below these sizes.
	m.state = lua.NewState(lua.Options{SkipOpenLibs: true, CallStackSize: 3 * nativesMax,
		RegistrySize: 256, RegistryGrowStep: valuesMax, RegistryMaxSize: 4 * nativesMax * valuesMax})
	m.globals, m.enter = new(lualib.Table), m.enterFromLibrary
	m.openLibraries()
	m.openBase()
	m.openCoroutines()
	m.openRedis()
	m.openLoading()
	m.globals.RawSetString("KEYS", lua.LFalse) // reserve slots, so the iteration order does not depend on earlier scripts
	m.globals.RawSetString("ARGV", lua.LFalse)
	m.globals.Metatable = m.strictMetatable()
	m.globals.Seal()
	m.libraries.StringMeta.Seal()
	m.reset()
	return m
}

func (m *machine) openLibraries() {
	m.libraries = lualib.Open(m.state, m.globals, &m.meter, func() *Generator { return m.host.Generator() })
	table := m.globals.RawGetString("table").(*lualib.Table)
	for _, name := range []string{"insert", "remove", "sort"} {
		change := table.RawGetString(name).(*lua.LFunction).GFunction
		table.RawSetString(name, m.state.NewFunction(func(L *lua.LState) int {
			if t, ok := L.Get(1).(*lualib.Table); ok {
				m.checkWritable(nil, t)
			}
			return change(L)
		}))
	}
}

// native is a built-in function implemented in Go.
type native struct {
	name string
	run  func(args arguments) []value
}

func (m *machine) register(t *lualib.Table, natives ...native) *lualib.Table {
	for _, n := range natives {
		t.RawSetString(n.name, m.native(n.run))
	}
	return t
}

func (m *machine) native(run func(arguments) []value) value {
	return m.expose(&function{native: run})
}

// strictMetatable returns a metatable that raises an error when a missing field is read.
func (m *machine) strictMetatable() *lualib.Table {
	return m.register(new(lualib.Table), native{"__index", func(args arguments) []value {
		name, ok := m.text(args.at(1))
		if !ok {
			m.failInNative("Second argument to luaProtectedTableError must be a string or number")
		}
		m.failInNative("Script attempted to access nonexistent global variable '" + cutAtNUL(name) + "'")
		return nil
	}})
}

func (m *machine) checkWritable(at *site, t *lualib.Table) {
	if t.IsReadOnly {
		m.fail(at, "Attempt to modify a readonly table")
	}
}

// cutAtNUL truncates text at the first NUL byte, because Redis treats error messages as C strings.
func cutAtNUL(text string) string {
	text, _, _ = strings.Cut(text, "\x00")
	return text
}
