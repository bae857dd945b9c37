package lualib

import (
	"iter"
	"math"
	"reflect"

	lua "github.com/yuin/gopher-lua"
)

// A table of gopher-lua has a slot for every index up to the highest that was ever set, and one for every other key that
// it ever had. Its methods fill and scan these slots, so the work depends on their number, which only reflection tells.
var (
	arrayField, keysField        = tableField("array"), tableField("keys")
	stringsField, positionsField = tableField("strdict"), tableField("k2i")
)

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

func (c call) length(t *lua.LTable) int64 { return Length(c.meter, t) }

// set is rawset with a price.
func (c call) set(t *lua.LTable, key, v lua.LValue) {
	if n, ok := key.(lua.LNumber); ok && math.IsNaN(float64(n)) {
		c.raise("table index is NaN")
	} else if key == lua.LNil {
		c.raise("table index is nil")
	}
	Set(c.meter, t, key, v)
}

// pairs yields the array of a table, and then its other elements in the order in which they were first set.
func (c call) pairs(t *lua.LTable) iter.Seq2[lua.LValue, lua.LValue] {
	return func(yield func(key, v lua.LValue) bool) {
		key, v, _ := Next(c.meter, t, lua.LNil)
		for key != lua.LNil && yield(key, v) {
			key, v, _ = Next(c.meter, t, key)
		}
	}
}

// sparse is an index that was set while the array of its table was too short to append it. gopher-lua would fill the array up to it,
// which takes a gigabyte for an id of eight digits. Under a type of its own the index goes to the other keys, until the array reaches it.
type sparse struct{ lua.LNumber }

// asIndex returns a key that gopher-lua would keep in the array.
func asIndex(key lua.LValue) (int64, bool) {
	n, ok := key.(lua.LNumber)
	if !ok || !(n >= 1 && n < lua.LNumber(lua.MaxArrayIndex)) {
		return 0, false
	}
	return int64(n), lua.LNumber(int64(n)) == n
}

func element(t *lua.LTable, i int64) lua.LValue { return get(t, lua.LNumber(i)) }

func get(t *lua.LTable, key lua.LValue) lua.LValue {
	v := t.RawGet(key)
	if v == lua.LNil {
		if i, ok := asIndex(key); ok {
			return t.RawGetH(sparse{lua.LNumber(i)})
		}
	}
	return v
}

// Get is rawget with a price.
func Get(m Meter, t *lua.LTable, key lua.LValue) lua.LValue {
	spend(m, keySteps(key), 0)
	return get(t, key)
}

// Set is rawset with a price. The key is neither nil nor NaN.
func Set(m Meter, t *lua.LTable, key, v lua.LValue) {
	spend(m, 2*keySteps(key), 0)
	if i, ok := asIndex(key); ok {
		switch have := slots(t, arrayField); {
		case i <= have:
			t.RawSetInt(int(i), v)
			return
		case i == have+1 && v != lua.LNil:
			appendItem(m, t, i, v)
			joinSparse(m, t)
			return
		}
		key = sparse{lua.LNumber(i)}
	}
	if t.RawGetH(key) == lua.LNil {
		if v == lua.LNil {
			return
		}
		spend(m, fieldSteps+4*keySteps(key), fieldBytes)
		if slots(t, keysField) == 0 {
			spend(m, 2*fieldSteps, firstFieldBytes(t))
		}
	}
	t.RawSetH(key, v)
}

func firstFieldBytes(t *lua.LTable) int64 {
	if reflect.ValueOf(t).Elem().Field(stringsField).IsNil() {
		return hashBytes
	}
	return smallHashBytes
}

func appendItem(m Meter, t *lua.LTable, i int64, v lua.LValue) {
	m.Spend(4, valueBytes)
	if i == 1 && reflect.ValueOf(t).Elem().Field(arrayField).IsNil() {
		m.Spend(4, arrayBytes)
	}
	t.RawSetInt(int(i), v)
}

// joinSparse moves the indexes that continue the array into it. Call it when the array has grown.
func joinSparse(m Meter, t *lua.LTable) {
	for i := slots(t, arrayField) + 1; ; i++ {
		key := sparse{lua.LNumber(i)}
		v := t.RawGetH(key)
		if v == lua.LNil {
			return
		}
		appendItem(m, t, i, v)
		t.RawSetH(key, lua.LNil)
	}
}

// Length returns #t. Like C Lua it bisects an array that ends with nil.
func Length(m Meter, t *lua.LTable) int64 {
	full, empty := 0, int(slots(t, arrayField))
	if t.RawGetInt(empty) != lua.LNil {
		return int64(empty)
	}
	for empty-full > 1 {
		m.Spend(1, 0)
		if middle := (full + empty) / 2; t.RawGetInt(middle) == lua.LNil {
			empty = middle
		} else {
			full = middle
		}
	}
	return int64(full)
}

// Next is next with a price. ok is false if the table has never had the key.
func Next(m Meter, t *lua.LTable, key lua.LValue) (next, v lua.LValue, ok bool) {
	have := slots(t, arrayField)
	i, isIndex := asIndex(key)
	if isIndex && i > have {
		key = sparse{lua.LNumber(i)}
	} else if isIndex || key == lua.LNil {
		for i++; i <= have; i++ {
			if v := t.RawGetInt(int(i)); v != lua.LNil {
				m.Spend(2, 0)
				return lua.LNumber(i), v, true
			}
			m.Spend(int(i&1), 0)
		}
		key = lua.LNil
	}
	return nextField(m, t, key)
}

// nextField continues after a key that is not in the array, or begins with the first such key. It pays for the removed keys that
// gopher-lua passes over.
func nextField(m Meter, t *lua.LTable, key lua.LValue) (next, v lua.LValue, ok bool) {
	from, to := int64(-1), slots(t, keysField)
	spend(m, fieldSteps+4*keySteps(key), 0)
	if key != lua.LNil {
		if from, ok = positionOf(t, key); !ok {
			return lua.LNil, lua.LNil, false
		}
	} else if have := slots(t, arrayField); have > 0 {
		key = lua.LNumber(have)
	}
	if next, v = t.Next(key); next != lua.LNil {
		to, _ = positionOf(t, next)
	}
	keys := reflect.ValueOf(t).Elem().Field(keysField)
	for i := from + 1; i < to; i++ {
		if passed := keys.Index(int(i)).Elem(); passed.Kind() == reflect.String {
			m.Spend(passed.Len()/bytesPerStep, 0)
		}
		m.Spend(4, 0)
	}
	if index, ok := next.(sparse); ok {
		next = index.LNumber
	}
	return next, v, true
}

func positionOf(t *lua.LTable, key lua.LValue) (int64, bool) {
	position := reflect.ValueOf(t).Elem().Field(positionsField).MapIndex(reflect.ValueOf(key))
	if !position.IsValid() {
		return 0, false
	}
	return position.Int(), true
}
