package lint_test

import (
	"flag"
	"fmt"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// apiFile has one line for each supported name of the latest release: the name, a space, and its
// signature.
const apiFile = "testdata/api.txt"

var recordAPI = flag.Bool("lint.record-api", false,
	"add the exports of package node to "+apiFile+", and fill in the missing signatures")

// Programs that follow the manual of the latest release must still compile.
func TestReleasedAPIIsUnchanged(t *testing.T) {
	t.Parallel()
	current, released := currentAPI(t), map[string]string{}
	for line := range strings.Lines(readFile(t, apiFile)) {
		name, signature, _ := strings.Cut(strings.TrimSpace(line), " ")
		released[name] = signature
	}
	if *recordAPI {
		extendAPIFile(t, released, current)
	}

	for _, name := range slices.Sorted(maps.Keys(released)) {
		switch got, ok := current[name]; {
		case !ok:
			t.Errorf("%s was removed", name)
		case got != released[name]:
			t.Errorf("%s has changed:\nreleased: %s\n current: %s", name, released[name], got)
		}
	}
}

// extendAPIFile implements -lint.record-api. It never replaces a recorded signature.
func extendAPIFile(t *testing.T, released, current map[string]string) {
	for name, signature := range current {
		recorded, isListed := released[name]
		isSupported := isListed || strings.HasPrefix(name, "node.")
		if isSupported && recorded == "" {
			released[name] = signature
		}
	}

	var text []byte
	for _, name := range slices.Sorted(maps.Keys(released)) {
		text = fmt.Appendln(text, name, released[name])
	}
	if err := os.WriteFile(apiFile, text, 0o644); err != nil {
		t.Fatal(err)
	}
}

// currentAPI returns the signatures of all exports of the public packages, including fields and
// methods, by names such as "client.Options.Timeout". It reads the compiler's export data.
func currentAPI(t *testing.T) map[string]string {
	list := exec.Command("go", "list", "-C", root, "-export", "-f", "{{.ImportPath}} {{.Export}}")
	for dir := range publicPackages(t) {
		list.Args = append(list.Args, module+dir)
	}
	list.Stderr = t.Output()
	out, err := list.Output()
	if err != nil {
		t.Fatal(err)
	}

	api := map[string]string{}
	for line := range strings.Lines(string(out)) {
		path, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		open := func(string) (io.ReadCloser, error) { return os.Open(file) }
		pkg, err := importer.ForCompiler(token.NewFileSet(), "gc", open).Import(path)
		if err != nil {
			t.Fatal(err)
		}

		for _, name := range pkg.Scope().Names() {
			object := pkg.Scope().Lookup(name)
			if !object.Exported() {
				continue
			}
			name = pkg.Name() + "." + name
			api[name] = signatureOf(object)
			if _, isType := object.(*types.TypeName); isType {
				addMembers(api, name, object.Type())
			}
		}
	}
	return api
}

// addMembers adds the exported fields and methods of a type, including the promoted ones.
func addMembers(api map[string]string, typeName string, typ types.Type) {
	for _, name := range fieldNames(typ) {
		if field, _, _ := types.LookupFieldOrMethod(typ, true, nil, name); field != nil {
			api[typeName+"."+name] = signatureOf(field)
		}
	}

	addMethods := func(kind string, receiver types.Type) {
		for m := range types.NewMethodSet(receiver).Methods() {
			if m.Obj().Exported() {
				api[typeName+"."+m.Obj().Name()] = kind + " " + typeString(m.Type())
			}
		}
	}
	addMethods("pointer method", types.NewPointer(typ))
	addMethods("method", typ)
}

// fieldNames returns the exported field names of a struct and of the structs that it embeds.
func fieldNames(typ types.Type) (names []string) {
	if pointer, ok := typ.(*types.Pointer); ok {
		typ = pointer.Elem()
	}
	s, ok := typ.Underlying().(*types.Struct)
	if !ok {
		return nil
	}
	for field := range s.Fields() {
		if field.Exported() {
			names = append(names, field.Name())
		}
		if field.Embedded() {
			names = append(names, fieldNames(field.Type())...)
		}
	}
	return names
}

func signatureOf(object types.Object) string {
	switch object := object.(type) {
	case *types.Const:
		return "const " + typeString(object.Type()) + " = " + object.Val().ExactString()
	case *types.TypeName:
		return "type" + typeParams(object.Type()) + " " + definitionOf(object.Type())
	case *types.Func:
		return "func" + typeParams(object.Type()) + strings.TrimPrefix(typeString(object.Type()), "func")
	default:
		return "var " + typeString(object.Type())
	}
}

// definitionOf describes a type apart from its members. A struct may gain fields, but an interface
// that gains a method breaks its implementations, unless an unexported method rules those out.
func definitionOf(typ types.Type) string {
	switch underlying := typ.Underlying().(type) {
	case *types.Struct:
		if types.Comparable(typ) {
			return "comparable struct"
		}
		return "struct"
	case *types.Interface:
		if !underlying.IsMethodSet() {
			return typeString(underlying)
		}
		var names []string
		for method := range underlying.Methods() {
			if !method.Exported() {
				return "sealed interface"
			}
			names = append(names, method.Name())
		}
		return "interface{" + strings.Join(names, "; ") + "}"
	default:
		return typeString(underlying)
	}
}

// typeParams returns the type parameters of a generic type or function, with their constraints.
func typeParams(typ types.Type) string {
	generic, ok := typ.(interface{ TypeParams() *types.TypeParamList })
	if !ok || generic.TypeParams().Len() == 0 {
		return ""
	}
	var params []string
	for param := range generic.TypeParams().TypeParams() {
		params = append(params, param.Obj().Name()+" "+typeString(param.Constraint()))
	}
	return "[" + strings.Join(params, ", ") + "]"
}

func typeString(typ types.Type) string {
	return types.TypeString(withoutParamNames(typ), (*types.Package).Name)
}

// withoutParamNames removes the names of a function's parameters and results, which may change.
func withoutParamNames(typ types.Type) types.Type {
	signature, ok := typ.(*types.Signature)
	if !ok {
		return typ
	}
	unnamed := func(tuple *types.Tuple) *types.Tuple {
		var params []*types.Var
		for v := range tuple.Variables() {
			params = append(params, types.NewParam(token.NoPos, nil, "", withoutParamNames(v.Type())))
		}
		return types.NewTuple(params...)
	}
	params, results := unnamed(signature.Params()), unnamed(signature.Results())
	return types.NewSignatureType(nil, nil, nil, params, results, signature.Variadic())
}
