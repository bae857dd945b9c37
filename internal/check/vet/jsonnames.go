package vet

import (
	"fmt"
	"go/ast"
	"go/types"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/connectraft/connect/internal/state/jsonform"
	"github.com/connectraft/connect/internal/state/value"
)

// checkCommandTypes examines the arguments and the response of a command. Their types follow that of
// the state in typeArgs.
func (p *program) checkCommandTypes(declaration ast.Node, typeArgs *types.TypeList) {
	p.checkPromotedValidate(declaration, typeArgs.At(1))
	p.checkJSONNames(typeArgs.At(1), map[types.Type]bool{})
	p.checkJSONNames(typeArgs.At(2), map[types.Type]bool{})
}

// splitAcronym matches the Go names whose first word value.FieldName splits, such as IDs, SHA256 and
// IPv4. The capital that it keeps starts no word. milliseconds matches the exceptions, such as TTLMs.
var (
	splitAcronym = regexp.MustCompile(`^[A-Z]{2,}([0-9_]|v[0-9]|s$|s[^a-z])`)
	milliseconds = regexp.MustCompile(`^[A-Z]{3,}Ms`)
)

// checkJSONNames reports the fields in t that have no tag, and a surprising name in JSON.
func (p *program) checkJSONNames(t types.Type, seen map[types.Type]bool) {
	if seen[t] {
		return
	}
	seen[t] = true
	if elem := mapElement(t); elem != nil { // a Map has marshal methods, which Connect does not use
		p.checkJSONNames(elem, seen)
		return
	}
	hasMethod := func(name string) bool {
		method, _, _ := types.LookupFieldOrMethod(t, true, nil, name)
		return method != nil
	}
	if slices.ContainsFunc([]string{"MarshalJSON", "MarshalText", "MarshalBinary"}, hasMethod) {
		return
	}

	switch t := t.Underlying().(type) {
	case interface{ Elem() types.Type }:
		p.checkJSONNames(t.Elem(), seen)
	case *types.Struct:
		for i := range t.NumFields() {
			f, tag := t.Field(i), reflect.StructTag(t.Tag(i))
			if f.Exported() && tag.Get("json") != "-" && tag.Get("connect") != jsonform.JSONTag {
				p.checkJSONName(f, tag)
				p.checkJSONNames(f.Type(), seen)
			}
		}
	}
}

func (p *program) checkJSONName(f *types.Var, tag reflect.StructTag) {
	tagged, _, _ := strings.Cut(tag.Get("json"), ",")
	if tagged != "" || !splitAcronym.MatchString(f.Name()) || milliseconds.MatchString(f.Name()) {
		return
	}

	name := value.FieldName(reflect.StructField{Name: f.Name()})
	for id := range all[*ast.Ident](p.sources...) { // the user cannot tag the fields of other modules
		if id.Pos() == f.Pos() {
			p.advise(id, fmt.Sprintf("the field %s has the name %q in JSON", f.Name(), name),
				fmt.Sprintf("Name it in a json tag. If clients already read it, use json:%q.", name))
		}
	}
}
