package lualib

import (
	"iter"
	"math"
	"reflect"

	lua "github.com/yuin/gopher-lua"
)

// A table of gopher-lua has a slot for every index up to the highest that was ever set, and one for every other key that
// it ever had. Its methods fill and scan these slots, so the work depends on their number, which only reflection tells.
var arrayField, keysField = tableField("array"), tableField("keys")

func tableField(name string) int {
	f, _ := reflect.TypeFor[lua.LTable]().FieldByName(name)
	return f.Index[0]
}

func slots(t *lua.LTable, field int) int64 {
	return int64(reflect.ValueOf(t).Elem().Field(field).Len())
}

// keySteps is the work of looking a key up.
func keySteps(key lua.LValue) int64 {
	s, _ := key.(lua.LString)
	return 2 + int64(len(s)/bytesPerStep)
}

func (c call) newTable() *lua.LTable {
	c.spend(4, tableBytes)
	return c.L.CreateTable(0, 0)
}

// length returns #t.
func (c call) length(t *lua.LTable) int64 {
	n := int64(t.Len())
	c.spend((slots(t, arrayField)-n)/8, 0)
	return n
}

func element(t *lua.LTable, i int64) lua.LValue { return t.RawGet(lua.LNumber(i)) }

// set is rawset with a price.
func (c call) set(t *lua.LTable, key, v lua.LValue) {
	steps, bytes := keySteps(key), int64(0)
	n, isNumber := key.(lua.LNumber)
	switch x := float64(n); {
	case key == lua.LNil:
		c.raise("table index is nil")
	case math.IsNaN(x):
		c.raise("table index is NaN")
	case t.RawGet(key) != lua.LNil:
	case v == lua.LNil:
		c.spend(steps, 0)
		return
	case isNumber && x >= 1 && x < float64(lua.MaxArrayIndex) && x == math.Floor(x):
		have := slots(t, arrayField)
		added := max(int64(x)-have, 0)
		if steps, bytes = steps+added, added*valueBytes; have == 0 {
			bytes += arrayBytes
		}
	default:
		if steps, bytes = 4*steps, fieldBytes; slots(t, keysField) == 0 {
			bytes += hashBytes
		}
	}
	c.spend(steps, bytes)
	t.RawSet(key, v)
}

// pairs yields the array of a table, and then its other elements in the order in which they were first set.
func (c call) pairs(t *lua.LTable) iter.Seq2[lua.LValue, lua.LValue] {
	return func(yield func(key, v lua.LValue) bool) {
		c.spend(slots(t, arrayField)+2*slots(t, keysField), 0)
		for key, v := t.Next(lua.LNil); key != lua.LNil && yield(key, v); key, v = t.Next(key) {
			c.spend(keySteps(key), 0)
		}
	}
}
