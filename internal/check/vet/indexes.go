package vet

import (
	"fmt"
	"go/ast"
	"go/types"
	"slices"
)

// checkIndexes reports indexes that no service registers, and keys that cannot match.
func (p *program) checkIndexes() {
	for c := range all[*ast.CallExpr](p.sources...) {
		if p.call(c, "statemachine.Index") == nil || len(c.Args) != 3 {
			continue
		}
		var stored [][]string // the parts of each key that the index function returns
		if f := p.function(c.Args[2]); f != nil {
			for r := range all[*ast.ReturnStmt](f.body) {
				if len(r.Results) == 1 && p.Types[r.Results[0]].Value == nil { // the constant "" omits the row
					stored = append(stored, p.keyParts(r.Results[0]))
				}
			}
		}
		spec := enclosing[*ast.ValueSpec](p, c)
		if spec == nil || len(spec.Names) != 1 || !matches(pointee(p.TypeOf(spec.Names[0])).String(), framework+"statemachine.IndexOf[*") {
			continue
		}
		v := p.object(spec.Names[0])
		isServed := slices.ContainsFunc(p.served, func(t types.Type) bool { return types.Identical(t, p.typeArguments(c).At(0)) })
		mayBeRegistered := v.Exported() && !isServed
		for _, use := range p.uses[v] {
			if query, ok := p.parent[p.parent[p.qualified(use)]].(*ast.CallExpr); ok && matches(p.selected(use), "Get List Scan From Range* Page* CountFrom DeleteFrom") {
				p.checkQuery(query, stored)
			} else {
				mayBeRegistered = true
			}
		}
		if !mayBeRegistered {
			p.advise(c, "no service registers "+v.Name()+", so its queries fail and it rejects no duplicates", "Pass the index to server.Typed.")
		}
	}
}

// checkQuery reports a key whose parts have other types than those of all stored keys.
func (p *program) checkQuery(query *ast.CallExpr, stored [][]string) {
	for _, arg := range query.Args {
		parts := p.keyParts(arg)
		differs := func(other []string) bool {
			n := min(len(parts), len(other))
			return !slices.Equal(parts[:n], other[:n])
		}
		if len(stored) > 0 && every(stored, differs) {
			p.advise(arg, fmt.Sprintf("the key has the parts %v, but the index has %v, so no row matches", parts, stored[0]),
				"Pass NewKey the same types as in the index function.")
		}
	}
}

// keyParts returns the encodings of the leading parts of a key, as far as the source shows them. It reports a conversion to Key.
func (p *program) keyParts(key ast.Expr) (parts []string) {
	c := p.call(p.resolve(key), "statemachine.Key statemachine.NewKey")
	if c == nil {
		return nil
	}
	if p.Types[c.Fun].IsType() {
		isFromKey := has(p.resolve(c.Args[0]), func(e ast.Expr) bool { return p.call(e, "statemachine.NewKey") != nil })
		if !isFromKey && types.ExprString(c.Args[0]) != `""` {
			p.advise(c, "a conversion to Key does not encode its operand, so queries miss rows or return wrong ones", "Use statemachine.NewKey.")
		}
		return nil
	}
	for _, arg := range c.Args {
		encoding, _ := keyEncoding(p.TypeOf(arg))
		if encoding == "" {
			break
		}
		parts = append(parts, encoding)
	}
	return parts
}

// checkKeys reports the parts for which NewKey panics.
func (p *program) checkKeys() {
	for c := range all[*ast.CallExpr](p.sources...) {
		if p.call(c, "statemachine.NewKey") == nil || c.Ellipsis.IsValid() {
			continue
		}
		for _, arg := range c.Args {
			if _, isSupported := keyEncoding(p.TypeOf(arg)); !isSupported {
				p.report(arg, nil, fmt.Sprintf("NewKey panics for a part of type %v", p.TypeOf(arg)),
					"Pass strings, numbers, bools, bytes, time.Time, netip.Addr, or pointers to them.")
			}
		}
	}
}

// keyEncoding names the encoding that NewKey uses for a type, or returns "" if the type does not
// determine it.
func keyEncoding(t types.Type) (encoding string, isSupported bool) {
	t = types.Unalias(t)
	switch u := t.Underlying().(type) {
	case *types.Pointer:
		return keyEncoding(u.Elem())
	case *types.Interface, *types.Tuple: // a type parameter has an underlying interface
		return "", true
	case *types.Array: // a string that is passed for a UUID is its text, not its bytes
		return "array", mayBeByte(u.Elem())
	case *types.Slice:
		return "", mayBeByte(u.Elem())
	}

	switch name := t.Underlying().String(); {
	case isFramework(t, "statemachine.Key") || name == types.Typ[types.UntypedNil].String():
		return "", true
	case matches(name, "string bool"):
		return name, true
	case matches(name, "int* uint* byte rune"):
		return "integer", true
	case matches(name, "float*"):
		return "float", true
	}
	return t.String(), matches(t.String(), "time.Time net/netip.Addr")
}

func mayBeByte(t types.Type) bool {
	return is[*types.TypeParam](t) || types.Identical(t.Underlying(), types.Typ[types.Byte])
}

// DiscardedError returns "file:line" if that line calls the method and discards its last result, and otherwise "".
func (s *Source) DiscardedError(method, file string, line int) string {
	for _, c := range s.discarding {
		at := s.files.Position(c.Lparen)
		if at.Line == line && lastName(c.Fun) == method && isSameFile(file, at.Filename) {
			return s.shortPlace(c)
		}
	}
	return ""
}
