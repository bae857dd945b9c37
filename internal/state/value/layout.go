package value

import (
	"errors"
	"fmt"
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
// Form alone describes the memory, which digests read, and not the encoding. An Outline describes no
// type, but the variables of one state, and a fieldsForm is a second codec for a type.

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

	// jsonform.Type.ClientLayout sets JSONForm and JSONFields. [Type.StoredLayout] sets only the names in
	// JSONFields, which may be shorter than Fields in a result of typediff.Comparison.Merged.
	JSONForm   string      `json:"json_form,omitempty"`
	JSONFields []JSONField `json:"json_fields,omitempty"`
}

// JSONField describes how a struct field appears in JSON.
type JSONField struct {
	Name       string `json:"name"`
	IsQuoted   bool   `json:"quoted,omitempty"`
	IsOptional bool   `json:"optional,omitempty"`
	IsStandard bool   `json:"standard,omitempty"` // has jsonform.JSONTag
	// IsUnnamed is set only by [Type.StoredLayout], for a field that is hidden, or embedded without a
	// name in its tag. Name is then derived from a Go name.
	IsUnnamed bool `json:"unnamed,omitempty"`
}

// The values of Part.Form. They are stored in data directories.
const (
	FormBool    = "bool"
	FormInt     = "int"
	FormUint    = "uint"
	FormFloat32 = "float32"
	FormFloat64 = "float64"
	FormString  = "string"
	FormBytes   = "bytes"
	FormTime    = "time"
	FormBinary  = "MarshalBinary"
	FormText    = "MarshalText"
	FormOwn     = "Snapshot"
	FormStruct  = "struct"
	FormSlice   = "slice"
	FormArray   = "array"
	FormPointer = "pointer"
	FormMap     = "map"
)

var forms = [...]string{KindBool: FormBool, KindInt: FormInt, KindUint: FormUint, KindFloat32: FormFloat32,
	KindFloat64: FormFloat64, KindString: FormString, KindBytes: FormBytes, KindTime: FormTime, KindDuration: FormInt,
	KindBinary: FormBinary, KindText: FormText, KindStruct: FormStruct, KindSlice: FormSlice, KindArray: FormArray,
	KindMap: FormMap, KindSorted: FormMap, KindPointer: FormPointer}

// OwnLayout returns the layout of a state with a custom snapshot format.
func OwnLayout(name string) Layout { return Layout{{Name: name, Form: FormOwn}} }

// IsOwn reports whether l is a result of OwnLayout.
func (l Layout) IsOwn() bool { return len(l) > 0 && l[0].Form == FormOwn }

// Layout returns the layout of the type.
func (t *Type) Layout() Layout {
	l, _ := t.layoutWithParts()
	return l
}

// StoredLayout returns the layout with the JSON names of the fields, for typediff.CompareStored.
func (t *Type) StoredLayout() Layout {
	l, parts := t.layoutWithParts()
	for part, i := range parts {
		for _, f := range part.fields {
			declared := part.goType.Field(f.index)
			isNamedByType := declared.Anonymous && TaggedName(declared) == ""
			field := JSONField{Name: f.name, IsUnnamed: declared.Tag.Get("json") == "-" || isNamedByType}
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
	case FormInt, FormUint:
		p.Size = t.goType.Bits()
	case FormStruct:
		for _, f := range t.fields {
			p.Fields, p.Of = append(p.Fields, t.goType.Field(f.index).Name), append(p.Of, l.add(f.Type, added))
		}
	case FormMap:
		p.Of = []int{l.add(t.key, added), l.add(t.elem, added)}
	case FormArray:
		p.Size = t.goType.Len()
		fallthrough
	case FormSlice, FormPointer:
		p.Of = []int{l.add(t.elem, added)}
	}
	(*l)[at] = p
	return at
}

// IsEmptyStruct reports whether the type is a struct without fields.
func (l Layout) IsEmptyStruct() bool { return l[0].Form == FormStruct && len(l[0].Fields) == 0 }

// Validate checks a layout that was read from a file or from the network. The other functions rely on it.
func (l Layout) Validate() error {
	if len(l) == 0 {
		return errors.New("the layout contains no types")
	}
	for _, p := range l {
		want := 0
		switch {
		case p.Form == FormStruct:
			want = len(p.Fields)
		case p.Form == FormMap:
			want = 2
		case p.IsList():
			want = 1
		}
		isValid := len(p.Of) == want && p.Size >= 0 && (!p.IsInteger() || 0 < p.Size && p.Size <= 64)
		for _, at := range p.Of {
			isValid = isValid && 0 <= at && at < len(l)
		}
		if !isValid {
			return fmt.Errorf("the layout of %q is malformed", p.Name)
		}
	}
	return nil
}

// IsInteger reports whether the type is a signed or an unsigned integer.
func (p *Part) IsInteger() bool { return p.Form == FormInt || p.Form == FormUint }

// IsList reports whether values are stored as an array of elements. A pointer is an array of one.
func (p *Part) IsList() bool {
	return p.Form == FormSlice || p.Form == FormArray || p.Form == FormPointer
}

// IsNullable reports whether the zero value is stored as null.
func (p *Part) IsNullable() bool {
	return p.Form == FormSlice || p.Form == FormPointer || p.Form == FormMap || p.Form == FormBytes || p.Form == FormTime
}

// IsNarrower reports whether p cannot represent all values of a type with the same encoding.
func (p *Part) IsNarrower(other *Part) bool {
	if p.IsInteger() {
		largest, negatives := p.bounds()
		otherLargest, otherNegatives := other.bounds()
		return largest < otherLargest || negatives < otherNegatives
	}
	return p.IsList() && p.Form != FormSlice && (p.Form != other.Form || p.Size != other.Size)
}

// bounds returns an integer type's maximum and the magnitude of its minimum.
func (p *Part) bounds() (largest, negatives uint64) {
	if largest = ^uint64(0) >> (64 - p.Size); p.Form == FormUint {
		return largest, 0
	}
	return largest / 2, largest/2 + 1
}

// Name returns a display name that distinguishes types with the same Go name but different encodings.
func (l Layout) Name(at int) string {
	switch p := &l[at]; {
	case p.Form == FormText || p.Form == FormBinary || p.Form == FormOwn:
		return p.Name + " (with " + p.Form + ")"
	case p.IsInteger() && strings.Contains(p.Name, "."):
		return fmt.Sprintf("%s (%s%d)", p.Name, p.Form, p.Size)
	case strings.Contains(p.Name, ".") && !strings.ContainsAny(p.Name, "[*{") && p.Form != FormTime:
		return p.Name + " (" + p.Form + ")"
	default:
		return p.Name
	}
}

// String formats the type, including its fields if it is a struct.
func (l Layout) String() string { return l.Format(0) }

// Format is like String, for the type l[at].
func (l Layout) Format(at int) string {
	p := &l[at]
	if p.Form != FormStruct {
		return l.Name(at)
	}
	fields := make([]string, len(p.Fields))
	for i, name := range p.Fields {
		fields[i] = name + " " + l.Name(p.Of[i])
	}
	return "struct{" + strings.Join(fields, "; ") + "}"
}

// Components returns the type of each part of the Layout: t itself, followed by its fields, keys and
// elements at any depth, each once. It does not enter types with marshal methods.
func (t *Type) Components() []*Type {
	_, parts := t.layoutWithParts()
	components := make([]*Type, len(parts))
	for part, i := range parts {
		components[i] = part
	}
	return components
}
