package script

import (
	lua "github.com/yuin/gopher-lua"
	"github.com/yuin/gopher-lua/ast"

	"github.com/connectraft/connect/example/kv/internal/lualib"
)

func (c *compiler) expression(e ast.Expr) expression {
	c.enter(e)
	defer c.leave()
	switch e := e.(type) {
	case *ast.NilExpr:
		return constant(lua.LNil)
	case *ast.TrueExpr:
		return constant(lua.LTrue)
	case *ast.FalseExpr:
		return constant(lua.LFalse)
	case *ast.StringExpr:
		c.line = max(c.line, c.ends[longString{e.Line(), e.Value}])
		return constant(lua.LString(e.Value))
	case *ast.NumberExpr:
		n, ok := lualib.ParseNumber(e.Value)
		if !ok {
			c.refuse("malformed number near '%.80s'", e.Value)
		}
		return c.numeral(e, n)
	case *ast.Comma3Expr:
		c.needVarargs()
		return func(f *frame) value { return nth(f.varargs, 0) }
	case *ast.IdentExpr:
		return c.variable(e.Value)
	case *ast.AttrGetExpr:
		object, key, at := c.expression(e.Object), c.expression(e.Key), c.site(e.Object)
		return func(f *frame) value { return f.index(at, object(f), key(f)) }
	case *ast.FuncCallExpr:
		prepare := c.call(e)
		return func(f *frame) value { return nth(f.call(prepare(f)), 0) }
	case *ast.FunctionExpr:
		return c.closure(e.ParList.Names, e)
	case *ast.TableExpr:
		return c.table(e.Fields)
	}
	return c.operation(e)
}

func (c *compiler) operation(e ast.Expr) expression {
	switch e := e.(type) {
	case *ast.LogicalOpExpr:
		left, right, decides := c.expression(e.Lhs), c.expression(e.Rhs), e.Operator == "or"
		return func(f *frame) value {
			if v := left(f); isTrue(v) == decides {
				return v
			}
			return right(f)
		}
	case *ast.RelationalOpExpr:
		return c.comparison(e)
	case *ast.ArithmeticOpExpr:
		earlier := len(c.scope.zeros)
		left, right, at, operator := c.expression(e.Lhs), c.expression(e.Rhs), c.site(e.Lhs, e.Rhs), e.Operator[0]
		if folded := c.fold(e, operator, e.Lhs, e.Rhs); folded != nil {
			return folded
		}
		if n, ok := c.numerals[e.Lhs]; ok && n == 0 { // C Lua makes the constants of the right side first
			zeros := c.scope.zeros[earlier:]
			second := min(1, len(zeros)-1)
			zeros[0], zeros[second] = zeros[second], zeros[0]
		}
		if _, isName := e.Lhs.(*ast.IdentExpr); isName && at.operands[0].kind == "local" { // C Lua reads it last, and sees what a call on the right assigns to it
			return func(f *frame) value {
				b := right(f)
				return f.arithmetic(at, operator, left(f), b)
			}
		}
		return func(f *frame) value { return f.arithmetic(at, operator, left(f), right(f)) }
	case *ast.StringConcatOpExpr:
		return c.concatenation(e)
	case *ast.UnaryMinusOpExpr:
		operand, at := c.expression(e.Expr), c.site(e.Expr, e.Expr)
		if folded := c.fold(e, negation, e.Expr, e.Expr); folded != nil {
			return folded
		}
		return func(f *frame) value {
			v := operand(f)
			return f.arithmetic(at, negation, v, v)
		}
	case *ast.UnaryNotOpExpr:
		operand := c.expression(e.Expr)
		return func(f *frame) value { return lua.LBool(!isTrue(operand(f))) }
	case *ast.UnaryLenOpExpr:
		operand, at := c.expression(e.Expr), c.site(e.Expr)
		return func(f *frame) value { return f.length(at, operand(f)) }
	}
	c.refuse("unexpected expression")
	return nil
}

func constant(v value) expression { return func(*frame) value { return v } }

func (c *compiler) needVarargs() {
	c.scope.usesDots = true
	if !c.scope.isVararg {
		c.refuse("cannot use '...' outside a vararg function near '...'")
	}
}

func (c *compiler) variable(name string) expression {
	l := c.visible[name]
	if l != nil {
		l.isRead = true
	}
	switch {
	case l == nil:
		key, at := value(lua.LString(name)), c.site(nil)
		return func(f *frame) value { return f.index(at, f.function.globals, key) }
	case l.owner == c.scope.prototype:
		return l.get
	}
	i := c.capture(c.scope, l)
	return func(f *frame) value { return f.function.cells[i].value }
}

func (c *compiler) comparison(e *ast.RelationalOpExpr) expression {
	left, right, at := c.expression(e.Lhs), c.expression(e.Rhs), c.site()
	orEqual := len(e.Operator) == 2
	switch e.Operator {
	case "==", "~=":
		want := e.Operator == "=="
		return func(f *frame) value { return lua.LBool(f.equal(at, left(f), right(f)) == want) }
	case "<", "<=":
		return func(f *frame) value { return lua.LBool(f.less(at, left(f), right(f), orEqual)) }
	}
	return func(f *frame) value {
		a, b := left(f), right(f)
		return lua.LBool(f.less(at, b, a, orEqual))
	}
}

// concatenation compiles a whole chain of .. at once, so that no string is made for a part of it.
func (c *compiler) concatenation(e *ast.StringConcatOpExpr) expression {
	operands := []ast.Expr{e.Lhs}
	for next, ok := e.Rhs.(*ast.StringConcatOpExpr); ok; next, ok = e.Rhs.(*ast.StringConcatOpExpr) {
		operands, e = append(operands, next.Lhs), next
	}
	operands = append(operands, e.Rhs)
	parts, at := c.expressions(operands), c.site(operands...)
	return func(f *frame) value {
		values := make([]value, len(parts))
		for i, part := range parts {
			values[i] = part(f)
		}
		return f.concatenate(at, values)
	}
}

// expressions compiles operands whose values are all held at a time.
func (c *compiler) expressions(all []ast.Expr) []expression {
	if len(all) > operandsMax {
		c.refuse("function or expression too complex")
	}
	levels := 1 + len(all)*valueBytes/levelBytes
	c.descend(levels)
	defer c.descend(-levels)
	compiled := make([]expression, len(all))
	for i, e := range all {
		compiled[i] = c.expression(e)
	}
	return compiled
}

// list compiles expressions of which the last one may have any number of values.
func (c *compiler) list(all []ast.Expr) list {
	isOpen := len(all) > 0 && hasManyValues(all[len(all)-1])
	if isOpen {
		all, last := all[:len(all)-1], all[len(all)-1]
		head := c.list1(all)
		levels := 1 + len(all)*valueBytes/levelBytes
		c.descend(levels)
		defer c.descend(-levels)
		rest := c.manyValues(last)
		return func(f *frame, to []value) []value {
			to = head(f, to)
			more := rest(f)
			if f.step(len(more)); len(to)+len(more) > valuesMax {
				f.fail(f.at, "stack overflow")
			}
			return append(to, more...)
		}
	}
	return c.list1(all)
}

// list1 compiles expressions that have one value each.
func (c *compiler) list1(all []ast.Expr) list {
	each := c.expressions(all)
	return func(f *frame, to []value) []value {
		for _, e := range each {
			to = append(to, e(f))
		}
		return to
	}
}

func hasManyValues(e ast.Expr) bool {
	switch e := e.(type) {
	case *ast.FuncCallExpr:
		return !e.AdjustRet
	case *ast.Comma3Expr:
		return !e.AdjustRet
	}
	return false
}

// manyValues compiles a call or the three dots. The caller of the result must not change the values.
func (c *compiler) manyValues(e ast.Expr) func(*frame) []value {
	c.enter(e)
	defer c.leave()
	if call, ok := e.(*ast.FuncCallExpr); ok {
		prepare := c.call(call)
		return func(f *frame) []value { return f.call(prepare(f)) }
	}
	c.needVarargs()
	return func(f *frame) []value { return f.varargs }
}

// call compiles all that precedes a call: the result returns the function and its arguments.
func (c *compiler) call(e *ast.FuncCallExpr) func(*frame) (value, []value) {
	room := len(e.Args) + 1
	if e.Func != nil {
		callee, at := c.expression(e.Func), c.site(e.Func)
		args := c.list(e.Args)
		return func(f *frame) (value, []value) {
			fn, values := callee(f), args(f, make([]value, 0, room))
			f.at = at
			return fn, values
		}
	}
	receiver, lookup, name := c.expression(e.Receiver), c.site(e.Receiver), value(lua.LString(e.Method))
	at := &site{c.line, []origin{{"method", e.Method}}}
	args := c.list(e.Args)
	return func(f *frame) (value, []value) {
		self := receiver(f)
		fn, values := f.index(lookup, self, name), args(f, append(make([]value, 0, room), self))
		f.at = at
		return fn, values
	}
}

func (c *compiler) closure(params []string, e *ast.FunctionExpr) expression {
	nodes := c.nodes
	p := c.function(params, e.ParList.HasVargs, e.Stmts)
	c.nodes = nodes
	return func(f *frame) value {
		f.Spend(closureSteps+len(p.captures), closureBytes+len(p.captures)*cellBytes)
		cells := make([]*cell, len(p.captures))
		for i, from := range p.captures {
			if from.isSlot {
				cells[i] = f.slots[from.index].(*cell)
			} else {
				cells[i] = f.function.cells[from.index]
			}
		}
		return f.expose(&function{prototype: p, cells: cells, globals: f.function.globals})
	}
}
