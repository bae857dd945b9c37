package lualib

import (
	"math"
	"math/bits"

	lua "github.com/yuin/gopher-lua"
)

// hashPart is the hash part of a table.
//
// Each key occupies the same slot as in C Lua, because that determines when the table is rehashed and the iteration order of pairs.
// Lookups use Go maps instead of Lua's hash, so a script cannot slow them down with colliding keys.
type hashPart struct {
	slots    []slot // length is 0 or a power of two
	lastFree int    // all slots at or above this index are in use
	names    map[string]int32
	others   map[lua.LValue]int32
}

// A slot keeps its key when the value is removed, so that next can continue from it. An unused slot has a nil key.
type slot struct {
	key, value lua.LValue
	hash       uint32
}

// linearSlotsMax is the largest number of slots that is searched linearly, without maps.
const linearSlotsMax = 8

// clear allocates empty slots for n keys. Only growth is charged as memory, since the old slots are dropped.
func (f *hashPart) clear(m Meter, n int) {
	if n > 0 {
		n = 1 << bits.Len(uint(n-1))
	}
	spend(m, int64(n), int64(max(n-len(f.slots), 0))*fieldBytes)
	*f = hashPart{slots: make([]slot, n), lastFree: n}
}

func (f *hashPart) get(key lua.LValue) lua.LValue { return f.at(f.find(key)) }

func (f *hashPart) at(i int) lua.LValue {
	if i < 0 {
		return lua.LNil
	}
	return orNil(f.slots[i].value)
}

// find returns the slot of a key, or -1.
func (f *hashPart) find(key lua.LValue) int {
	if name, ok := key.(lua.LString); ok {
		return f.findName(string(name))
	}
	if len(f.slots) > linearSlotsMax {
		return int(f.others[key]) - 1
	}
	for i := range f.slots {
		if f.slots[i].key == key {
			return i
		}
	}
	return -1
}

func (f *hashPart) findName(name string) int {
	if len(f.slots) > linearSlotsMax {
		return int(f.names[name]) - 1
	}
	for i := range f.slots {
		if key, ok := f.slots[i].key.(lua.LString); ok && string(key) == name {
			return i
		}
	}
	return -1
}

// insert inserts a new key, or returns false if no slot is free. The key takes its main position unless that holds a live key with
// the same main position. On a collision, the losing key moves to the last free slot.
func (f *hashPart) insert(m Meter, s slot) bool {
	if len(f.slots) == 0 {
		return false
	}
	main := f.mainPosition(s)
	occupant := f.slots[main]
	m.Spend(keySteps(occupant.key), 0)
	if occupant.value == nil {
		f.unindex(occupant.key)
		f.put(main, s)
		return true
	}
	for f.lastFree > 0 && f.slots[f.lastFree-1].key != nil {
		f.lastFree--
	}
	switch {
	case f.lastFree == 0:
		return false
	case f.mainPosition(occupant) == main:
		f.put(f.lastFree-1, s)
	default:
		f.put(f.lastFree-1, occupant)
		f.put(main, s)
	}
	return true
}

func (f *hashPart) mainPosition(s slot) int {
	last := uint32(len(f.slots) - 1)
	switch s.key.(type) {
	case lua.LString, lua.LBool:
		return int(s.hash & last)
	}
	return int(s.hash % (last | 1))
}

// put stores s in slot i. The maps hold i+1, so that 0 means missing.
func (f *hashPart) put(i int, s slot) {
	if f.slots[i] = s; len(f.slots) <= linearSlotsMax {
		return
	}
	if name, ok := s.key.(lua.LString); ok {
		if f.names == nil {
			f.names = make(map[string]int32, len(f.slots)/2)
		}
		f.names[string(name)] = int32(i + 1)
		return
	}
	if f.others == nil {
		f.others = make(map[lua.LValue]int32, len(f.slots)/2)
	}
	f.others[s.key] = int32(i + 1)
}

func (f *hashPart) unindex(key lua.LValue) {
	if name, ok := key.(lua.LString); ok {
		delete(f.names, string(name))
	} else if key != nil {
		delete(f.others, key)
	}
}

// hashOf returns C Lua's hash of key. It returns 0 for types hashed by address, since addresses differ between replicas.
func hashOf(key lua.LValue) (hash uint32) {
	switch key := key.(type) {
	case lua.LString:
		hash = uint32(len(key))
		for i := len(key) - 1; i >= 0; i-- {
			hash ^= hash<<5 + hash>>2 + uint32(key[i])
		}
	case lua.LNumber:
		if word := math.Float64bits(float64(key)); key != 0 {
			hash = uint32(word) + uint32(word>>32)
		}
	case lua.LBool:
		if key {
			hash = 1
		}
	}
	return hash
}
