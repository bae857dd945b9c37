package value

import (
	"reflect"
	"strings"
)

// This file has the struct tags that affect which types are valid, and how a type is described.
// Package jsonform has the others.

// The values of the struct tag connect that select the form of a []byte field in a query string.
const (
	RawTag    = "raw"
	Base64Tag = "base64"
)

// IsURLTag reports whether the value of a connect tag is RawTag or Base64Tag.
func IsURLTag(tag string) bool { return tag == RawTag || tag == Base64Tag }

// FieldName returns the name by which clients refer to a field.
func FieldName(f reflect.StructField) string {
	name := TaggedName(f)
	if name == "" || name == "-" {
		return lowerFirst(f.Name)
	}
	return name
}

// TaggedName returns the name in the json tag of a field, or "".
func TaggedName(f reflect.StructField) string {
	name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
	return name
}

// lowerFirst makes the first word of a Go name lower case: "UserID" is "userID", and "ID" is "id".
func lowerFirst(name string) string {
	upper := 0
	for upper < len(name) && 'A' <= name[upper] && name[upper] <= 'Z' {
		upper++
	}
	if upper > 1 && upper < len(name) {
		upper-- // the last capital starts the next word
	}
	return strings.ToLower(name[:upper]) + name[upper:]
}

// takesBytes reports whether t is a []byte, a pointer to one, or a slice of either.
func (t *Type) takesBytes() bool {
	if t.kind == KindSlice {
		t = t.elem
	}
	for t.kind == KindPointer {
		t = t.elem
	}
	return t.kind == KindBytes
}

// hasUncheckedTag reports whether f has the tag snapshot:"unchecked", which accepts what a snapshot
// loses. The tag has its own key, because argument types reject unknown connect tags.
func hasUncheckedTag(f reflect.StructField) bool { return f.Tag.Get("snapshot") == "unchecked" }
