package value

import (
	"reflect"
	"unsafe"
)

// deepCopier copies a value with unexported fields, so that a method of the copy cannot modify the original.
type deepCopier struct {
	state reflect.Value
	// budget is the number of bytes that may still be allocated.
	budget int
	// seen holds the targets of the references that have been copied.
	seen map[unsafe.Pointer]bool
}

// deepCopy returns an addressable copy of a part of state. The result is invalid if it would need more
// than budget bytes, or if v has references that a copy would not preserve: to the state, to one target
// twice, or to something that may have other users.
func deepCopy(v, state reflect.Value, budget int) (_ reflect.Value, hasReferences bool) {
	c, result := deepCopier{state, budget, map[unsafe.Pointer]bool{}}, Addressable(v)
	if isCopied := c.detach(result); !isCopied {
		return reflect.Value{}, true
	}
	return result, len(c.seen) > 0
}

// detach replaces the references in an addressable value by copies, and reports whether it could.
func (c *deepCopier) detach(v reflect.Value) bool {
	v = reflect.NewAt(v.Type(), address(v)).Elem() // settable even if the field is unexported
	switch pkg := v.Type().PkgPath(); {
	case pkg == "time" || pkg == "unique": // their targets are immutable, and compared by address
		return true
	case pkg == "sync" && len(c.seen) > 0: // other goroutines probably use the referenced value
		return false
	}

	switch v.Kind() {
	case reflect.Struct:
		return c.detachEach(v.NumField(), v.Field)
	case reflect.Array:
		return c.detachEach(v.Len(), v.Index)
	case reflect.Pointer, reflect.Slice, reflect.Map:
		return v.IsNil() || c.replace(v)
	case reflect.Func, reflect.Chan, reflect.Interface, reflect.UnsafePointer:
		return v.IsNil()
	}
	return true
}

func (c *deepCopier) detachEach(count int, child func(int) reflect.Value) bool {
	isCopied := true
	for i := 0; i < count && isCopied; i++ {
		isCopied = c.detach(child(i))
	}
	return isCopied
}

// replace sets a pointer, slice or map that is not nil to a copy, and reports whether it could.
func (c *deepCopier) replace(v reflect.Value) bool {
	t, at, original := v.Type(), v.UnsafePointer(), Addressable(v)
	size := int(t.Elem().Size())
	if t.Kind() == reflect.Slice {
		size *= v.Cap()
	} else if t.Kind() == reflect.Map {
		size = (size + int(t.Key().Size())) * v.Len()
	}
	isShared := (c.seen[at] && size > 0) || uintptr(at)-c.state.UnsafeAddr() < c.state.Type().Size()
	c.budget, c.seen[at] = c.budget-size, true
	if c.budget < 0 || isShared {
		return false
	}

	switch t.Kind() {
	case reflect.Pointer:
		v.Set(Addressable(original.Elem()).Addr())
		return c.detach(v.Elem())
	case reflect.Slice:
		v.Set(reflect.MakeSlice(t, original.Len(), original.Cap()))
		return c.detachEach(reflect.Copy(v, original), v.Index)
	}
	v.Set(reflect.MakeMap(t))
	for key, elem := range original.Seq2() {
		key, elem = Addressable(key), Addressable(elem)
		if isCopied := c.detach(key) && c.detach(elem); !isCopied {
			return false
		}
		v.SetMapIndex(key, elem)
	}
	return true
}
