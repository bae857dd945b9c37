package vet

import (
	"go/ast"
	"go/types"
	"slices"
	"strings"
)

// checkNestedMaps reports each Map field whose elements contain a Map. The source does not show how large that Map will grow.
func (p *program) checkNestedMaps() {
	isMap := func(t types.Type) bool { return mapElement(t) != nil }
	for s := range all[*ast.StructType](p.sources...) {
		for _, f := range s.Fields.List {
			if elem := mapElement(p.TypeOf(f.Type)); elem != nil && containsType(elem, isMap, map[types.Type]bool{}) {
				p.advise(f, `the elements of this Map contain a Map, which storage = "disk" decodes entirely at every access`,
					"Unless the inner Map stays small, use one Map with a composite statemachine.Key.")
			}
		}
	}
}

// mapElement returns the element type of a statemachine.Map, or nil for any other type.
func mapElement(t types.Type) types.Type {
	if named, ok := types.Unalias(t).(*types.Named); ok && strings.HasPrefix(named.String(), framework+"statemachine.Map[") {
		return named.TypeArgs().At(1)
	}
	return nil
}

// containsType reports whether t, or one of its elements or exported fields at any depth, is a wanted type.
func containsType(t types.Type, wanted func(types.Type) bool, seen map[types.Type]bool) bool {
	if isWanted := wanted(t); isWanted || seen[t] {
		return isWanted
	}
	seen[t] = true
	switch t := t.Underlying().(type) {
	case interface{ Elem() types.Type }:
		return containsType(t.Elem(), wanted, seen)
	case *types.Struct:
		return slices.ContainsFunc(slices.Collect(t.Fields()), func(f *types.Var) bool {
			return f.Exported() && containsType(f.Type(), wanted, seen)
		})
	}
	return false
}
