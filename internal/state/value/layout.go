package value

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
)

// Besides a Type, which exists only in memory, there are four descriptions of a type. Each is stored
// or sent in exactly its form, so none can replace another:
//
//	Layout     names and forms; in the type record, in histories, in -types and from Go clients
//	Structure  only the indexes of a Layout; in a FieldSum, and sent between members for Rows
//	Shape      only the nesting, as a short text; sent between members for each command
//	Form       a hash of the Go type; sent between members, and stored with checksums and in notes
//
// Only Form distinguishes types that have one encoding but differ in memory, as digests require. An
// Outline describes no type, but the variables of one state, and a fieldsForm is a second codec.

// Layout describes a type's stored encoding, for comparison with other versions of the type. It lists the type itself, followed
// by its component types.
//
// Parts refer to each other by index, and a recursive type makes those references cyclic. The methods index without checks, so a
// stored or received Layout must pass Validate first.
type Layout []Part

// Part is one type of a Layout.
type Part struct {
	Name   string   `json:"name"` // Go type name, for display only
	Form   string   `json:"form"`
	Size   int      `json:"size,omitempty"`   // the bits of an integer, or the length of an array
	Fields []string `json:"fields,omitempty"` // the Go names of the fields of a struct
	Of     []int    `json:"of,omitempty"`     // indexes of the types of the fields, of the element, or of key and element

	// [Type.ClientLayout] sets JSONForm and JSONFields. [Type.StoredLayout] sets only the names in
	// JSONFields, which may be shorter than Fields in a result of [Comparison.Merged].
	JSONForm   string      `json:"json_form,omitempty"`
	JSONFields []JSONField `json:"json_fields,omitempty"`
}

// The values of Part.Form. They are stored in data directories.
const (
	formBool    = "bool"
	formInt     = "int"
	formUint    = "uint"
	formFloat32 = "float32"
	formFloat64 = "float64"
	formString  = "string"
	formBytes   = "bytes"
	formTime    = "time"
	formBinary  = "MarshalBinary"
	formText    = "MarshalText"
	formOwn     = "Snapshot"
	formStruct  = "struct"
	formSlice   = "slice"
	formArray   = "array"
	formPointer = "pointer"
	formMap     = "map"
)

var forms = [...]string{kindBool: formBool, kindInt: formInt, kindUint: formUint, kindFloat32: formFloat32,
	kindFloat64: formFloat64, kindString: formString, kindBytes: formBytes, kindTime: formTime, kindDuration: formInt,
	kindBinary: formBinary, kindText: formText, kindStruct: formStruct, kindSlice: formSlice, kindArray: formArray,
	kindMap: formMap, kindSorted: formMap, kindPointer: formPointer}

// OwnLayout returns the layout of a state with a custom snapshot format.
func OwnLayout(name string) Layout { return Layout{{Name: name, Form: formOwn}} }

// IsOwn reports whether l is a result of OwnLayout.
func (l Layout) IsOwn() bool { return len(l) > 0 && l[0].Form == formOwn }

// Layout returns the layout of the type.
func (t *Type) Layout() Layout {
	l, _ := t.layoutWithParts()
	return l
}

// StoredLayout returns the layout with the JSON names of the fields, for [CompareStored].
func (t *Type) StoredLayout() Layout {
	l, parts := t.layoutWithParts()
	for part, i := range parts {
		for _, f := range part.fields {
			declared := part.goType.Field(f.index)
			isNamedByType := declared.Anonymous && taggedName(declared) == ""
			field := JSONField{Name: f.name, IsUnnamed: isHidden(declared) || isNamedByType}
			l[i].JSONFields = append(l[i].JSONFields, field)
		}
	}
	return l
}

// layoutWithParts also returns the index of each type in the layout.
func (t *Type) layoutWithParts() (l Layout, parts map[*Type]int) {
	parts = map[*Type]int{}
	l.add(t, parts)
	return l, parts
}

func (l *Layout) add(t *Type, added map[*Type]int) int {
	if at, ok := added[t]; ok {
		return at
	}
	at, p := len(*l), Part{Name: t.goType.String(), Form: forms[t.kind]}
	added[t], *l = at, append(*l, p)
	switch p.Form {
	case formInt, formUint:
		p.Size = t.goType.Bits()
	case formStruct:
		for _, f := range t.fields {
			p.Fields, p.Of = append(p.Fields, t.goType.Field(f.index).Name), append(p.Of, l.add(f.Type, added))
		}
	case formMap:
		p.Of = []int{l.add(t.key, added), l.add(t.elem, added)}
	case formArray:
		p.Size = t.goType.Len()
		fallthrough
	case formSlice, formPointer:
		p.Of = []int{l.add(t.elem, added)}
	}
	(*l)[at] = p
	return at
}

// IsEmptyStruct reports whether the type is a struct without fields.
func (l Layout) IsEmptyStruct() bool { return l[0].Form == formStruct && len(l[0].Fields) == 0 }

// Validate checks a layout that was read from a file or from the network. The other functions rely on it.
func (l Layout) Validate() error {
	if len(l) == 0 {
		return errors.New("the layout contains no types")
	}
	for _, p := range l {
		want := 0
		switch {
		case p.Form == formStruct:
			want = len(p.Fields)
		case p.Form == formMap:
			want = 2
		case p.isList():
			want = 1
		}
		isValid := len(p.Of) == want && p.Size >= 0 && (!p.isInteger() || 0 < p.Size && p.Size <= 64)
		for _, at := range p.Of {
			isValid = isValid && 0 <= at && at < len(l)
		}
		if !isValid {
			return fmt.Errorf("the layout of %q is malformed", p.Name)
		}
	}
	return nil
}

func (p *Part) isInteger() bool { return p.Form == formInt || p.Form == formUint }

// isList reports whether values are stored as an array of elements. A pointer is an array of one.
func (p *Part) isList() bool {
	return p.Form == formSlice || p.Form == formArray || p.Form == formPointer
}

// isNullable reports whether the zero value is stored as null.
func (p *Part) isNullable() bool {
	return p.Form == formSlice || p.Form == formPointer || p.Form == formMap || p.Form == formBytes || p.Form == formTime
}

// bounds returns an integer type's maximum and the magnitude of its minimum.
func (p *Part) bounds() (largest, negatives uint64) {
	if largest = ^uint64(0) >> (64 - p.Size); p.Form == formUint {
		return largest, 0
	}
	return largest / 2, largest/2 + 1
}

// accepts reports whether a CBOR head is valid for this integer or list type.
func (p *Part) accepts(major byte, n uint64) bool {
	switch p.Form {
	case formArray:
		return major == majorArray && n == uint64(p.Size)
	case formPointer:
		return major == majorArray && n == 1
	case formSlice:
		return major == majorArray
	}
	largest, negatives := p.bounds()
	return major == majorUint && n <= largest || major == majorNegative && n < negatives
}

// name returns a display name that distinguishes types with the same Go name but different encodings.
func (l Layout) name(at int) string {
	switch p := &l[at]; {
	case p.Form == formText || p.Form == formBinary || p.Form == formOwn:
		return p.Name + " (with " + p.Form + ")"
	case p.isInteger() && strings.Contains(p.Name, "."):
		return fmt.Sprintf("%s (%s%d)", p.Name, p.Form, p.Size)
	case strings.Contains(p.Name, ".") && !strings.ContainsAny(p.Name, "[*{") && p.Form != formTime:
		return p.Name + " (" + p.Form + ")"
	default:
		return p.Name
	}
}

// String formats the type, including its fields if it is a struct.
func (l Layout) String() string { return l.format(0) }

func (l Layout) format(at int) string {
	p := &l[at]
	if p.Form != formStruct {
		return l.name(at)
	}
	fields := make([]string, len(p.Fields))
	for i, name := range p.Fields {
		fields[i] = name + " " + l.name(p.Of[i])
	}
	return "struct{" + strings.Join(fields, "; ") + "}"
}

// Components returns the Go type itself, followed by those of its fields, keys and elements at any
// depth, each once. It does not enter types with marshal methods.
func (t *Type) Components() []reflect.Type {
	_, parts := t.layoutWithParts()
	components := make([]reflect.Type, len(parts))
	for part, i := range parts {
		components[i] = part.goType
	}
	return components
}
