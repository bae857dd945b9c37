package script

import "github.com/connectraft/connect/example/kv/internal/syntax"

// C Lua does not copy a local that is the operand of an operator, an index or an assignment to a field. It reads the local when the
// operation runs, so in a < f() it sees what f assigns to a. Only a captured local can change in the middle of an expression.

// capturedLocal returns the variable that e refers to if it is a captured local of the current function, and otherwise nil.
func capturedLocal(e syntax.Expr) *syntax.Variable {
	if name, ok := e.(*syntax.Name); ok && name.Local != nil && name.Upvalue < 0 && name.Local.IsCaptured {
		return name.Local
	}
	return nil
}

// inOrder wraps two operands so that, if the left one (compiled from first) is a captured local, it is read after the right one is
// evaluated. The second result must be called immediately after the first.
func inOrder(first syntax.Expr, left, right expression) (expression, expression) {
	if capturedLocal(first) == nil {
		return left, right
	}
	return func(f *frame) value { f.second = right(f); return left(f) }, func(f *frame) value { return f.second }
}

// storedOperand determines where an assignment reads a target's table or key at store time. The operand was evaluated into
// values[at], followed by two values per later target. A captured local is reread, unless a later target assigns to it; then the
// old value saved by that target is used.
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
