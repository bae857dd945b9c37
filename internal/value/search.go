package value

import "reflect"

// Search returns the first Go type for which isWanted returns true, or nil. It tests the type itself,
// and its fields, keys and elements at any depth. It does not enter types with marshal methods.
func (t *Type) Search(isWanted func(reflect.Type) bool) reflect.Type {
	return t.search(isWanted, map[*Type]bool{})
}

func (t *Type) search(isWanted func(reflect.Type) bool, seen map[*Type]bool) reflect.Type {
	if t == nil || seen[t] {
		return nil
	}
	seen[t] = true
	if isWanted(t.goType) {
		return t.goType
	}

	for _, f := range t.fields {
		if found := f.search(isWanted, seen); found != nil {
			return found
		}
	}
	if found := t.key.search(isWanted, seen); found != nil {
		return found
	}
	return t.elem.search(isWanted, seen)
}
