package lualib

import (
	"math"

	lua "github.com/yuin/gopher-lua"
)

// Table is a Lua table. The zero value is an empty table.
//
// Scripts can observe the layout: if a table has holes, #t, unpack and table.insert depend on the size of its array part. Both
// parts are therefore sized and resized exactly as in C Lua. gopher-lua's tables are not, and they cannot be metered.
type Table struct {
	Metatable  *Table
	IsReadOnly bool // see Seal

	array  []lua.LValue // array part, starting at t[1]; empty elements are Go nil
	filled int          // number of non-empty elements in array
	extent int          // all elements of array[extent:] are empty
	hash   hashPart     // hash part
}

// NewTable returns a table with the given capacities for its array and hash parts.
func NewTable(m Meter, arraySize, hashSize int) *Table {
	m.Spend(tableSteps, tableBytes)
	t := new(Table)
	if arraySize > 0 || hashSize > 0 {
		t.resize(m, arraySize, hashSize)
	}
	return t
}

func (t *Table) Type() lua.LValueType { return lua.LTTable }
func (t *Table) String() string       { return "table" }

// Seal marks t and all tables reachable from it as read-only. Array parts are not traversed. The interpreter enforces the flag.
func (t *Table) Seal() {
	if t == nil || t.IsReadOnly {
		return
	}
	t.IsReadOnly = true
	t.Metatable.Seal()
	for _, s := range t.hash.slots {
		inner, _ := s.value.(*Table)
		inner.Seal()
	}
}

// Get implements rawget.
func (t *Table) Get(m Meter, key lua.LValue) lua.LValue {
	m.Spend(keySteps(key), 0)
	if i := asIndex(key); i > 0 {
		return t.RawGetInt(i)
	}
	return t.hash.get(key)
}

// RawGetInt is an unmetered Get for an integer key.
func (t *Table) RawGetInt(i int) lua.LValue {
	if 0 < i && i <= len(t.array) {
		return orNil(t.array[i-1])
	}
	if len(t.hash.slots) == 0 {
		return lua.LNil
	}
	return t.hash.get(lua.LNumber(i))
}

// RawGetString is an unmetered Get for a string key.
func (t *Table) RawGetString(name string) lua.LValue { return t.hash.at(t.hash.findName(name)) }

// Set implements rawset. key must not be nil or NaN. A new key occupies a slot even if the value is nil.
func (t *Table) Set(m Meter, key, v lua.LValue) {
	m.Spend(2*keySteps(key), 0)
	if i := asIndex(key); 0 < i && i <= len(t.array) {
		t.setElement(i, v)
	} else if at := t.hash.find(key); at >= 0 {
		t.hash.slots[at].value = orEmpty(v)
	} else {
		t.add(m, key, v)
	}
}

// Put is like Set for an integer key, but unmetered if i is within the array part.
func (t *Table) Put(m Meter, i int, v lua.LValue) {
	if 0 < i && i <= len(t.array) {
		t.setElement(i, v)
	} else {
		t.Set(m, lua.LNumber(i), v)
	}
}

// RawSetString is an unmetered Set, for tables that outlive a script.
func (t *Table) RawSetString(name string, v lua.LValue) { t.Set(noMeter{}, lua.LString(name), v) }

func (t *Table) setElement(i int, v lua.LValue) {
	if t.array[i-1] != nil {
		t.filled--
	}
	if t.array[i-1] = orEmpty(v); t.array[i-1] != nil {
		t.filled, t.extent = t.filled+1, max(t.extent, i)
	} else if t.filled == 0 {
		t.extent = 0
	} else if i == t.extent {
		t.extent--
	}
}

// hasNoHoles reports whether all of array[:extent] is filled.
func (t *Table) hasNoHoles() bool { return t.filled == t.extent }

// add inserts a new key, rehashing the table if the hash part is full.
func (t *Table) add(m Meter, key, v lua.LValue) {
	m.Spend(fieldSteps+4*keySteps(key), 0)
	s := slot{key, orEmpty(v), hashOf(key)}
	if t.hash.insert(m, s) {
		return
	}
	arraySize, hashSize := t.sizesWith(m, key)
	t.resize(m, arraySize, hashSize)
	t.insert(m, s)
}

func (t *Table) insert(m Meter, s slot) {
	if i := asIndex(s.key); 0 < i && i <= len(t.array) {
		t.setElement(i, orNil(s.value))
	} else {
		t.hash.insert(m, s)
	}
}

// sizesWith returns the array and hash sizes needed for the live keys plus key. The array size is the largest power of two that
// would be more than half full.
func (t *Table) sizesWith(m Meter, key lua.LValue) (arraySize, hashSize int) {
	m.Spend(len(t.hash.slots)/2, 0)
	var indexes indexHistogram
	if t.hasNoHoles() {
		indexes.addUpTo(t.filled)
	} else {
		m.Spend(t.extent/8, 0)
		for i, v := range t.array[:t.extent] {
			if v != nil {
				indexes.add(i + 1)
			}
		}
	}
	all := t.filled + 1
	indexes.add(asIndex(key))
	for _, s := range t.hash.slots {
		if s.value != nil {
			all++
			indexes.add(asIndex(s.key))
		}
	}
	arraySize, used := indexes.bestArray()
	return arraySize, all - used
}

// Reserve grows the array part to at least n elements.
func (t *Table) Reserve(m Meter, n int) {
	if n > len(t.array) {
		t.resize(m, n, len(t.hash.slots))
	}
}

// resize rehashes the table into array and hash parts of the given sizes. The insertion order determines the keys' slots.
func (t *Table) resize(m Meter, arraySize, hashSize int) {
	array, slots := t.array[:t.extent], t.hash.slots
	t.hash.clear(m, hashSize)
	if arraySize != len(t.array) {
		spend(m, int64(arraySize+len(array))/8, int64(max(arraySize-len(t.array), 0))*valueBytes)
		t.array, t.extent = make([]lua.LValue, arraySize), min(t.extent, arraySize)
		for i := copy(t.array, array); i < len(array); i++ {
			if v := array[i]; v != nil {
				key := lua.LNumber(i + 1)
				t.filled--
				t.hash.insert(m, slot{key, v, hashOf(key)})
			}
		}
	}
	for i := len(slots) - 1; i >= 0; i-- {
		if slots[i].value != nil {
			m.Spend(fieldSteps+keySteps(slots[i].key), 0)
			t.insert(m, slots[i])
		}
	}
}

// Length returns #t: an index n such that t[n] is non-nil and t[n+1] is nil, or 0.
func (t *Table) Length(m Meter) int {
	full, empty := 0, len(t.array)
	switch {
	case t.hasNoHoles() && (t.filled < empty || len(t.hash.slots) == 0):
		return t.filled
	case empty == 0 || t.array[empty-1] != nil: // the sequence may continue in the hash part
		for full, empty = empty, empty+1; t.Get(m, lua.LNumber(empty)) != lua.LNil; full, empty = empty, 2*empty {
			if empty > math.MaxInt32/2 {
				return t.firstBorder(m)
			}
		}
	}
	for empty-full > 1 {
		m.Spend(1, 0)
		if middle := full + (empty-full)/2; t.RawGetInt(middle) == lua.LNil {
			empty = middle
		} else {
			full = middle
		}
	}
	return full
}

func (t *Table) firstBorder(m Meter) (n int) {
	for t.Get(m, lua.LNumber(n+1)) != lua.LNil {
		n++
	}
	return n
}

// Next implements Lua's next, visiting the array part and then the hash part. ok is false if key is not in the table.
func (t *Table) Next(m Meter, key lua.LValue) (next, v lua.LValue, ok bool) {
	m.Spend(keySteps(key), 0)
	from := 0
	if i := asIndex(key); key == lua.LNil || 0 < i && i <= len(t.array) {
		for ; i < t.extent; i++ {
			if t.array[i] != nil {
				return lua.LNumber(i + 1), t.array[i], true
			}
			m.Spend(i&1, 0)
		}
	} else if from = t.hash.find(key) + 1; from == 0 {
		return lua.LNil, lua.LNil, false
	}
	for i, s := range t.hash.slots[from:] {
		if s.value != nil {
			return s.key, s.value, true
		}
		m.Spend(i&1, 0)
	}
	return lua.LNil, lua.LNil, true
}

// asIndex returns key as an int if it is a positive 32-bit integer, and 0 otherwise.
func asIndex(key lua.LValue) int {
	if n, ok := key.(lua.LNumber); ok && n >= 1 && n <= math.MaxInt32 && lua.LNumber(int(n)) == n {
		return int(n)
	}
	return 0
}

// keySteps returns the cost of looking up key.
func keySteps(key lua.LValue) int {
	s, _ := key.(lua.LString)
	return 2 + len(s)/bytesPerStep
}

func orNil(v lua.LValue) lua.LValue {
	if v == nil {
		return lua.LNil
	}
	return v
}

func orEmpty(v lua.LValue) lua.LValue {
	if _, isNil := v.(*lua.LNilType); isNil {
		return nil
	}
	return v
}
