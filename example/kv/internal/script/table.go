package script

import (
	"math"

	lua "github.com/yuin/gopher-lua"

	"github.com/connectraft/connect/example/kv/internal/lualib"
)

func (m *machine) newTable() *lualib.Table { return lualib.NewTable(&m.meter, 0, 0) }

// record returns a table with one field.
func (m *machine) record(name string, v value) *lualib.Table {
	t := lualib.NewTable(&m.meter, 0, 1)
	m.rawSet(nil, t, lua.LString(name), v)
	return t
}

func (m *machine) rawGet(t *lualib.Table, key value) value { return t.Get(&m.meter, key) }

func (m *machine) rawSet(at *site, t *lualib.Table, key, v value) {
	m.checkWritable(at, t)
	if n, ok := key.(lua.LNumber); ok && math.IsNaN(float64(n)) {
		m.fail(at, "table index is NaN")
	} else if key == lua.LNil {
		m.fail(at, "table index is nil")
	}
	t.Set(&m.meter, key, v)
}

func (m *machine) border(t *lualib.Table) int { return t.Length(&m.meter) }

func (m *machine) next(t *lualib.Table, key value) (_, _ value) {
	key, v, ok := t.Next(&m.meter, key)
	if !ok {
		m.fail(nil, "invalid key to 'next'")
	}
	return key, v
}

// index returns object[key].
func (f *frame) index(at *site, object, key value) value {
	for range indirectsMax {
		t, isTable := object.(*lualib.Table)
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

// assign performs object[key] = v.
func (f *frame) assign(at *site, object, key, v value) {
	for range indirectsMax {
		t, isTable := object.(*lualib.Table)
		method := f.metamethod(object, "__newindex")
		switch {
		case isTable && (method == lua.LNil || f.rawGet(t, key) != lua.LNil):
			f.rawSet(at, t, key, v)
			return
		case method == lua.LNil:
			f.failOperand(at, 0, "index", object)
		case isTable:
			f.rawSet(at, t, key, lua.LNil) // the key occupies a slot, as in C Lua
		}
		if method.Type() == lua.LTFunction {
			f.callMetamethod(at, method, object, key, v)
			return
		}
		object = method
	}
	f.fail(at, "loop in settable")
}
