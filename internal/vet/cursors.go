package vet

import (
	"cmp"
	"go/ast"
	"go/types"
	"reflect"
	"strings"

	"github.com/connectraft/connect/internal/value"
)

// checkCursors reports the arguments of a read for which the HTTP port cannot tell whether a URL contains base64.
func (p *program) checkCursors(declaration ast.Node, args, response types.Type) {
	fields, ok := args.Underlying().(*types.Struct)
	if !ok || !hasBytes(response, true, map[types.Type]bool{}) {
		return
	}
	for i := range fields.NumFields() {
		f, tag := fields.Field(i), reflect.StructTag(fields.Tag(i))
		jsonName, _, _ := strings.Cut(tag.Get("json"), ",")
		isCursor := value.IsCursorName(cmp.Or(jsonName, f.Name())) && hasBytes(f.Type(), false, map[types.Type]bool{})
		if isCursor && !value.IsURLTag(tag.Get("connect")) {
			p.advise(declaration, "the HTTP port rejects values of the argument "+f.Name()+" that could be raw or base64 in a URL",
				`Tag the field connect:"base64" if clients send back a value from a response, or connect:"raw" if they send text.`)
		}
	}
}

// hasBytes reports whether t is a []byte, or a slice of or pointer to one. With isDeep, it also searches structs, arrays and maps.
func hasBytes(t types.Type, isDeep bool, seen map[types.Type]bool) bool {
	marshal, _, _ := types.LookupFieldOrMethod(t, true, nil, "MarshalText")
	if seen[t] || marshal != nil {
		return false
	}
	seen[t] = true
	switch t := t.Underlying().(type) {
	case *types.Slice:
		return types.Identical(t.Elem().Underlying(), types.Typ[types.Byte]) || hasBytes(t.Elem(), isDeep, seen)
	case *types.Pointer:
		return hasBytes(t.Elem(), isDeep, seen)
	case interface{ Elem() types.Type }:
		return isDeep && hasBytes(t.Elem(), isDeep, seen)
	case *types.Struct:
		for f := range t.Fields() {
			if isDeep && f.Exported() && hasBytes(f.Type(), isDeep, seen) {
				return true
			}
		}
	}
	return false
}
