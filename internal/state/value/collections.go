package value

import (
	"math"
	"reflect"
)

// collectionDepthMax limits the nesting that Collections inspects, because a state may have cycles.
const collectionDepthMax = 5

// Collections counts the entries that hold data in each Go map and slice of a state, by the path of
// the field. Unlike a [Type], it accepts any Go value, and includes unexported fields.
type Collections map[string]int

// CollectionsOf counts the entries of a state.
func CollectionsOf(state any) Collections {
	counts := Collections{}
	eachCollection(state, func(path string, v reflect.Value) { counts[path] = countData(v, math.MaxInt, 0) })
	return counts
}

// FindGrown returns the path of a field of state that has more entries than c has counted, or "".
// It reads no further entries than that requires.
func (c Collections) FindGrown(state any) (grown string) {
	eachCollection(state, func(path string, v reflect.Value) {
		if grown == "" && countData(v, c[path]+1, 0) > c[path] {
			grown = path
		}
	})
	return grown
}

// eachCollection visits the maps and slices in the structs of a state, except those that are tagged
// as not saved. It follows only pointers to the state's own package: others, such as that to a
// logger, lead to memory that the state does not own.
func eachCollection(state any, visit func(path string, v reflect.Value)) {
	root := reflect.Indirect(reflect.ValueOf(state))
	var walk func(path string, v reflect.Value, depth int)
	walk = func(path string, v reflect.Value, depth int) {
		switch kind := v.Kind(); {
		case kind == reflect.Map, kind == reflect.Slice, kind == reflect.Array && hasPointers(v.Type()):
			visit(path, v)
		case depth > collectionDepthMax:
		case kind == reflect.Pointer && v.Type().Elem().PkgPath() == root.Type().PkgPath():
			walk(path, v.Elem(), depth+1)
		case kind == reflect.Struct:
			for i := range v.NumField() {
				if f := v.Type().Field(i); !hasUncheckedTag(f) && f.Tag.Get("json") != "-" {
					walk(path+"."+f.Name, v.Field(i), depth+1)
				}
			}
		}
	}
	if root.IsValid() {
		walk(root.Type().String(), root, 0)
	}
}

// countData counts the elements of a collection that hold data, up to limit. In a set, whose
// elements have no size, the keys are the data. A slice of plain values is not read: it may be a large buffer.
func countData(v reflect.Value, limit, depth int) (count int) {
	of := v.Type().Elem()
	if of.Size() == 0 || (v.Kind() == reflect.Slice && !hasPointers(of)) {
		return v.Len()
	}
	for _, elem := range v.Seq2() {
		if count == limit {
			break
		}
		if holdsData(elem, depth+1) {
			count++
		}
	}
	return count
}

// holdsData reports whether a value contains more than zero values and empty collections.
func holdsData(v reflect.Value, depth int) bool {
	if !v.IsValid() || depth > collectionDepthMax {
		return false
	}

	switch v.Kind() {
	case reflect.Map, reflect.Slice, reflect.Array:
		return countData(v, 1, depth) > 0
	case reflect.Pointer, reflect.Interface:
		return holdsData(v.Elem(), depth+1)
	case reflect.Struct:
		for i := range v.NumField() {
			if holdsData(v.Field(i), depth+1) {
				return true
			}
		}
		return false
	}
	return !v.IsZero()
}
