package script

import (
	"math"

	lua "github.com/yuin/gopher-lua"

	"github.com/connectraft/connect/example/kv/internal/lualib"
	"github.com/connectraft/connect/example/kv/internal/syntax"
)

// numeral compiles a numeric constant. C Lua uses one constant for both 0 and -0, so all zeros in a function have the sign of the
// first.
func (c *compiler) numeral(n float64) expression {
	if n != 0 {
		return constant(lua.LNumber(n))
	}
	p := c.prototype
	p.zeros = append(p.zeros, lua.LNumber(n))
	return func(*frame) value { return p.zeros[0] }
}

// numberOf returns the value of a compiled expression if it is a numeric literal or was folded to one.
func (c *compiler) numberOf(e syntax.Expr) (n float64, ok bool) {
	if constant, isConstant := e.(*syntax.Constant); isConstant {
		n, ok = constant.Value.(float64)
	} else {
		n, ok = c.folded[e]
	}
	return n, ok
}

// fold constant-folds an operation whose operands were just compiled, in the cases where C Lua does. Otherwise it returns nil.
func (c *compiler) fold(e syntax.Expr, operator byte, left, right syntax.Expr) expression {
	x, isNumeral := c.numberOf(left)
	y, ok := c.numberOf(right)
	if !ok || !isNumeral || y == 0 && (operator == '/' || operator == '%') {
		return nil
	}
	n := calculate(operator, x, y)
	if operator == '^' {
		n, ok = lualib.SmallPower(x, y) // other powers are too expensive, since folding is not metered
	}
	if !ok || math.IsNaN(n) {
		return nil
	}
	p := c.prototype
	if x == 0 {
		p.zeros = p.zeros[:len(p.zeros)-1]
	}
	if y == 0 && left != right {
		p.zeros = p.zeros[:len(p.zeros)-1]
	}
	c.folded[e] = n
	return c.numeral(n)
}
