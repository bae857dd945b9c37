package value

import (
	"fmt"
	"reflect"
	"slices"
	"unsafe"
)

// Outline divides a state into its Sorted maps and the remaining fields, so that the two can be stored separately. It refers to the
// memory of one state.
//
// Invariants:
//
//   - It holds the addresses of fields, not their values. It stays valid when a command assigns a field, but must be created
//     again when the state is replaced. Its methods must not run concurrently with a command.
//   - The number and order of Maps depend only on the type, and len(pieces) == len(Maps)+1.
type Outline struct {
	// Maps lists the maps that the state contains directly or through structs and arrays, in the order of their encoding.
	Maps []*MapField
	// pieces[i] precedes Maps[i] in the encoding, and the last element follows all maps.
	pieces [][]piece

	state *Type
	root  unsafe.Pointer
}

// piece is a variable that contains no MapField, or the header of a struct or an array.
type piece struct {
	name  string
	of    *Type // nil for a header
	at    unsafe.Pointer
	field *field // see encoder.field
	depth int
	// items is the number of fields or elements that follow a header.
	items int
}

// MapField is a Sorted map at a fixed position of a state.
//
// State files store Position to match their tables with fields, so its syntax must not change. AppendEntry and ParseEntry access
// only their arguments, never Map.
type MapField struct {
	// Name identifies the field in messages, for example "main.State.Shelves[2]".
	Name string
	// Position identifies the field across versions of the type: ".0.2" is the third field or element of the first field.
	Position string
	Map      Sorted
	// HasReferences is set if an element can be modified through a copy. HasCustomKeys is set if the keys have marshal methods.
	HasReferences, HasCustomKeys bool

	state *Type
	of    *Type
	at    unsafe.Pointer
	field *field // see encoder.field
	depth int    // nesting depth of the entries in a snapshot
}

// Outline returns the outline of a state, which must be addressable.
func (t *Type) Outline(v reflect.Value) *Outline {
	o := &Outline{pieces: make([][]piece, 1), state: t, root: address(v)}
	o.add(t, o.root, t.goType.String(), RootPosition, nil, 0)
	return o
}

func (o *Outline) add(t *Type, at unsafe.Pointer, name, position string, in *field, depth int) {
	last := &o.pieces[len(o.Maps)]
	switch {
	case t.kind == KindSorted:
		o.Maps = append(o.Maps, &MapField{Name: name, Position: position, Map: t.sorted(at), of: t, depth: depth + 1,
			HasReferences: !t.elem.isPlain(), HasCustomKeys: !t.key.isPlain(), state: o.state, at: at, field: in})
		o.pieces = append(o.pieces, nil)
	case t.kind == KindStruct:
		*last = append(*last, piece{items: len(t.fields)})
		for i, f := range t.fields {
			o.add(f.Type, unsafe.Add(at, f.offset), t.pathOf(name, f), FieldPosition(position, i),
				in.enter(&t.fields[i]), depth+1)
		}
	case t.kind == KindArray && ContainsType(t.goType, IsSorted, nil):
		*last = append(*last, piece{items: t.goType.Len()})
		for i := range t.goType.Len() {
			o.add(t.elem, unsafe.Add(at, uintptr(i)*t.elem.size), fmt.Sprintf("%s[%d]", name, i), FieldPosition(position, i), in, depth+1)
		}
	default:
		*last = append(*last, piece{name: name, of: t, at: at, field: in, depth: depth})
	}
}

// Segments encodes everything but the maps. [Type.Write] would write the first segment, the first map, the second segment, and so on.
// largest names the field with the longest encoding, as MapField.Name does.
func (o *Outline) Segments() (segments [][]byte, largest string, err error) {
	start := o.newEncoder()
	defer start.sharing.release()
	if err := start.scan(scanOf(slices.Concat(o.pieces...))); err != nil {
		return nil, "", err
	}

	segments = make([][]byte, len(o.pieces))
	largestBytes := 0
	for i, pieces := range o.pieces {
		e := start
		for _, p := range pieces {
			if p.of == nil {
				e.head(majorArray, uint64(p.items))
				continue
			}

			start := len(e.out)
			e.depth, e.field = p.depth, p.field
			p.of.encode(&e, p.at)
			if e.err != nil {
				return nil, "", fmt.Errorf("cannot encode %s: %w", p.name, e.err)
			}
			if size := len(e.out) - start; size > largestBytes {
				largest, largestBytes = p.name, size
			}
		}
		segments[i] = e.out
	}
	return segments, largest, nil
}

// scanOf returns the first pass over some pieces.
func scanOf(pieces []piece) func(*encoder) {
	return func(e *encoder) {
		for _, p := range pieces {
			if p.of != nil {
				e.depth = p.depth
				e.visitPart(p.of, p.field, p.at)
			}
		}
	}
}

// CopyIndirectMaps replaces each slice, pointer, Go map and custom marshaler that may contain a Sorted map by a deep copy. In
// an exact state, it also copies the fields that may share a reference with those.
func (o *Outline) CopyIndirectMaps() error {
	pieces := slices.Concat(o.pieces...)
	if !slices.ContainsFunc(pieces, piece.hasSorted) {
		return nil
	}
	isReference := func(t *Type) bool { return t.kind == KindPointer || t.kind == KindMap }
	pieces = slices.DeleteFunc(pieces, func(p piece) bool {
		isCandidate := o.state.notes != NoNotes && p.of != nil && !p.of.hasInlineCustom
		mayShare := isCandidate && p.of.contains(map[*Type]bool{}, isReference)
		return !mayShare && !p.hasSorted()
	})

	e := o.newEncoder()
	defer e.sharing.release()
	e.omitsZeros = true
	e.field = &field{hasUncheckedTag: true} // a loss must not fail the command
	if err := e.scan(scanOf(pieces)); err != nil {
		return err
	}
	for _, p := range pieces {
		if p.of.encode(&e, p.at); e.err != nil {
			return fmt.Errorf("cannot encode %s: %w", p.name, e.err)
		}
	}

	d := decoder{buffer: e.out, isState: true, omitsZeros: true, fromService: true, budget: noBudgetLimit}
	d.links, d.owner = o.state.newLinks(), e.owner
	for _, p := range pieces {
		p.of.variable(p.at).SetZero()
		p.of.decode(&d, p.at)
	}
	return d.err
}

func (p piece) hasSorted() bool {
	return p.of != nil && ContainsType(p.of.goType, IsSorted, nil)
}

// AppendMapHeader appends the bytes that precede the entries of a map.
func AppendMapHeader(dst []byte, entries int) []byte {
	return appendHead(dst, majorMap, uint64(entries))
}

// AppendEntry appends a key and its element as a snapshot encodes them, but without sharing. Both must be addressable.
func (f *MapField) AppendEntry(dst []byte, key, elem reflect.Value) ([]byte, error) {
	e := encoder{out: dst, isState: true, notes: f.state.notes, omitsZeros: true, depth: f.depth}
	f.of.key.encode(&e, address(key))
	f.of.elem.encode(&e, address(elem))
	return e.out, e.err
}

// ParseEntry decodes the output of AppendEntry into key and elem, which must be addressable and zero.
func (f *MapField) ParseEntry(src []byte, key, elem reflect.Value) error {
	d := decoder{buffer: src, isState: true, omitsZeros: true, fromService: true, budget: noBudgetLimit}
	f.of.key.decode(&d, address(key))
	return f.of.elem.parseAll(&d, elem)
}
