package script

import (
	"math"

	lua "github.com/yuin/gopher-lua"

	"github.com/connectraft/connect/example/kv/internal/lualib"
)

// newTable returns a table with room for some items, which are paid for.
func (m *machine) newTable(items int) *lua.LTable {
	m.Spend(tableSteps+items, tableBytes+items*itemBytes)
	return m.state.CreateTable(max(items, 1), 1) // with 0, gopher-lua would later make room for 32
}

// record returns a table with one field.
func (m *machine) record(name string, v value) *lua.LTable {
	t := m.newTable(0)
	m.rawSet(nil, t, lua.LString(name), v)
	return t
}

func (m *machine) rawGet(t *lua.LTable, key value) value { return lualib.Get(&m.meter, t, key) }

func (m *machine) rawSet(at *site, t *lua.LTable, key, v value) {
	m.checkWritable(at, t)
	m.checkKey(at, key)
	lualib.Set(&m.meter, t, key, v)
}

func (m *machine) checkKey(at *site, key value) {
	if n, ok := key.(lua.LNumber); ok && math.IsNaN(float64(n)) {
		m.fail(at, "table index is NaN")
	} else if key == lua.LNil {
		m.fail(at, "table index is nil")
	}
}

func (m *machine) border(t *lua.LTable) int { return int(lualib.Length(&m.meter, t)) }

func (m *machine) next(t *lua.LTable, key value) (_, _ value) {
	key, v, ok := lualib.Next(&m.meter, t, key)
	if !ok {
		m.fail(nil, "invalid key to 'next'")
	}
	return key, v
}

// index returns object[key].
func (f *frame) index(at *site, object, key value) value {
	for range indirectsMax {
		t, isTable := object.(*lua.LTable)
		if isTable {
			if v := f.rawGet(t, key); v != lua.LNil {
				return v
			}
		}
		method := f.metamethod(object, "__index")
		switch {
		case method == lua.LNil && isTable:
			return lua.LNil
		case method == lua.LNil:
			f.failOperand(at, 0, "index", object)
		case method.Type() == lua.LTFunction:
			return f.callMetamethod(at, method, object, key)
		}
		object = method
	}
	f.fail(at, "loop in gettable")
	return nil
}

// assign carries out object[key] = v.
func (f *frame) assign(at *site, object, key, v value) {
	for range indirectsMax {
		t, isTable := object.(*lua.LTable)
		method := f.metamethod(object, "__newindex")
		switch {
		case isTable && (method == lua.LNil || f.rawGet(t, key) != lua.LNil):
			f.rawSet(at, t, key, v)
			return
		case method == lua.LNil:
			f.failOperand(at, 0, "index", object)
		case isTable:
			f.checkKey(at, key)
		}
		if method.Type() == lua.LTFunction {
			f.callMetamethod(at, method, object, key, v)
			return
		}
		object = method
	}
	f.fail(at, "loop in settable")
}
