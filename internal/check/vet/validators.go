package vet

import (
	"fmt"
	"go/ast"
	"go/types"
)

// checkPromotedValidate reports arguments that get Validate from an embedded field, although another
// field has one too. A node cannot reject them, because package reflect does not show the promotion.
func (p *program) checkPromotedValidate(declaration ast.Node, args types.Type) {
	fields, isStruct := args.Underlying().(*types.Struct)
	path := validatePath(args)
	if isPromoted := isStruct && len(path) > 1; !isPromoted {
		return
	}

	isUncalled := func(t types.Type) bool {
		_, isPointer := t.Underlying().(*types.Pointer)
		return len(validatePath(t)) == 1 && !isPointer && !isFramework(t, "statemachine.Paging")
	}
	embedded := fields.Field(path[0])
	for f := range fields.Fields() {
		if f != embedded && containsType(f.Type(), isUncalled, map[types.Type]bool{}) {
			p.advise(declaration, fmt.Sprintf("the method Validate in the argument %s is never called, "+
				"because the arguments have only that of the embedded %s", f.Name(), embedded.Name()),
				"Declare Validate() error on the argument type, and call both.")
		}
	}
}

// validatePath returns the indexes of the embedded fields that lead to the method Validate of a
// type, followed by that of the method. It returns nil unless that has no parameters and one result.
func validatePath(t types.Type) []int {
	found, path, _ := types.LookupFieldOrMethod(t, true, nil, "Validate")
	method, isMethod := found.(*types.Func)
	if !isMethod || method.Signature().Params().Len() > 0 || method.Signature().Results().Len() != 1 {
		return nil
	}
	return path
}
