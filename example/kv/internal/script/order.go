package script

import "github.com/connectraft/connect/example/kv/internal/syntax"

// C Lua does not copy a local that is the operand of an operator, an index or an assignment to a field. It reads the local when the
// operation runs, so in a < f() it sees what f assigns to a. Only a captured local can change in the middle of an expression.

// capturedLocal returns the variable that an expression names, if that is a captured local of the function itself. Otherwise it returns nil.
func capturedLocal(e syntax.Expr) *syntax.Variable {
	if name, ok := e.(*syntax.Name); ok && name.Local != nil && name.Upvalue < 0 && name.Local.IsCaptured {
		return name.Local
	}
	return nil
}

// inOrder takes two operands, of which left is compiled from first, and returns them so that a local is read last. Call the second
// result directly after the first.
func inOrder(first syntax.Expr, left, right expression) (expression, expression) {
	if capturedLocal(first) == nil {
		return left, right
	}
	return func(f *frame) value { f.second = right(f); return left(f) }, func(f *frame) value { return f.second }
}

// storedOperand returns how an assignment finds the table or the key of a target when it stores. The operand has been evaluated to
// values[at], and the later targets follow with two values each. If one of those is the same local, it has saved the old value.
func storedOperand(e syntax.Expr, at int, later []syntax.Expr) (from int, reread expression) {
	v := capturedLocal(e)
	if v == nil {
		return at, nil
	}
	for i, target := range later {
		if capturedLocal(target) == v {
			return 2 * (at/2 + 1 + i), nil
		}
	}
	return at, localOf(v).get
}
