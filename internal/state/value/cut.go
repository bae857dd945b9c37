package value

import "slices"

// Structure holds Part.Of for each part of a [Layout]. It shows how many fields each struct has in another binary. It needs no names
// or kinds, because the ID of a row covers those. It may come from the network.
type Structure [][]int

// Structure returns the structure of the type.
func (t *Type) Structure() Structure { return t.Layout().Structure() }

// Structure returns the structure of the type that l describes.
func (l Layout) Structure() (s Structure) {
	for _, part := range l {
		s = append(s, part.Of)
	}
	return s
}

// typePair is a type, and the index of its counterpart in a Structure.
type typePair struct {
	own  *Type
	peer int
}

// cutTo returns a copy of t for checksums. At any depth, it omits the trailing fields of structs that peer[at] lacks. The peer does the
// same, so both get the same type if a release has only appended fields. Keys stay intact, or different keys would become equal.
func (t *Type) cutTo(peer Structure, at int, copies map[typePair]*Type) *Type {
	if t.kind < KindStruct || at < 0 || at >= len(peer) {
		return t
	}
	if known := copies[typePair{t, at}]; known != nil {
		return known
	}

	cut, of := new(*t), peer[at]
	copies[typePair{t, at}] = cut
	cut.fields = slices.Clone(t.fields[:min(len(t.fields), len(of))])
	for i, f := range cut.fields {
		cut.fields[i].Type = f.cutTo(peer, of[i], copies)
	}
	if t.elem != nil && len(of) > 0 {
		cut.elem = t.elem.cutTo(peer, of[len(of)-1], copies)
	}
	return cut
}
