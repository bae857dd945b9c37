package script

import (
	"slices"

	lua "github.com/yuin/gopher-lua"

	"github.com/connectraft/connect/example/kv/internal/syntax"
)

// expression compiles e. It walks left operands iteratively, because the parser does not limit their depth.
func (c *compiler) expression(e syntax.Expr) expression {
	links := 0
	for left := leftOf(e); left != nil; left = leftOf(left) {
		links++
	}
	chain := make([]syntax.Expr, 0, links)
	for c.enter(); len(chain) < links; c.enter() {
		chain, e = append(chain, e), leftOf(e)
	}
	compiled := c.operand(e)
	for _, link := range slices.Backward(chain) {
		c.leave()
		compiled = c.operation(link, compiled)
	}
	c.leave()
	return compiled
}

// leftOf returns the left operand of an index, a call or a binary operation other than concatenation, and otherwise nil.
func leftOf(e syntax.Expr) syntax.Expr {
	switch e := e.(type) {
	case *syntax.Index:
		return e.Object
	case *syntax.Call:
		return e.Callee
	case *syntax.Binary:
		if e.Operator != ".." {
			return e.Left
		}
	}
	return nil
}

// operand compiles an expression for which leftOf returns nil.
func (c *compiler) operand(e syntax.Expr) expression {
	switch e := e.(type) {
	case *syntax.Constant:
		switch v := e.Value.(type) {
		case bool:
			return constant(lua.LBool(v))
		case float64:
			return c.numeral(v)
		case string:
			return constant(lua.LString(v))
		}
		return constant(lua.LNil)
	case *syntax.Name:
		return c.variable(e)
	case *syntax.Unary:
		return c.unary(e)
	case *syntax.Binary:
		return c.concatenation(e)
	case *syntax.Function:
		return c.closure(e)
	case *syntax.Table:
		return c.table(e.Fields)
	}
	return func(f *frame) value { return nth(f.varargs, 0) }
}

// operation compiles an expression whose left operand has just been compiled.
func (c *compiler) operation(e syntax.Expr, left expression) expression {
	switch e := e.(type) {
	case *syntax.Index:
		key, at := c.expression(e.Key), c.site(e.Line, e.Object)
		left, key = inOrder(e.Object, left, key)
		return func(f *frame) value { return f.index(at, left(f), key(f)) }
	case *syntax.Call:
		prepare := c.call(e, left)
		return func(f *frame) value { return nth(f.call(prepare(f)), 0) }
	}
	switch e := e.(*syntax.Binary); e.Operator {
	case "and", "or":
		right, shortCircuitOn := c.expression(e.Right), e.Operator == "or"
		return func(f *frame) value {
			if v := left(f); isTrue(v) == shortCircuitOn {
				return v
			}
			return right(f)
		}
	case "+", "-", "*", "/", "%", "^":
		return c.arithmetic(e, left)
	default:
		return c.comparison(e, left)
	}
}

func (c *compiler) arithmetic(e *syntax.Binary, left expression) expression {
	earlier := len(c.zeros)
	right, at, operator := c.expression(e.Right), c.site(e.Line, e.Left, e.Right), e.Operator[0]
	if folded := c.fold(e, operator, e.Left, e.Right); folded != nil {
		return folded
	}
	if n, ok := c.numberOf(e.Left); ok && n == 0 && len(c.zeros) > earlier { // C Lua emits the right operand's constants first
		c.zeros[earlier-1], c.zeros[earlier] = c.zeros[earlier], c.zeros[earlier-1]
	}
	left, right = inOrder(e.Left, left, right)
	return func(f *frame) value { return f.arithmetic(at, operator, left(f), right(f)) }
}

func (c *compiler) unary(e *syntax.Unary) expression {
	operand := c.expression(e.Operand)
	if e.Operator == "not" { // needs no site; building one would be quadratic for nested conditions
		return func(f *frame) value { return lua.LBool(!isTrue(operand(f))) }
	}
	at := c.site(e.Line, e.Operand, e.Operand)
	if e.Operator == "#" {
		return func(f *frame) value { return f.length(at, operand(f)) }
	}
	if folded := c.fold(e, negation, e.Operand, e.Operand); folded != nil {
		return folded
	}
	return func(f *frame) value {
		v := operand(f)
		return f.arithmetic(at, negation, v, v)
	}
}

func constant(v value) expression { return func(*frame) value { return v } }

func (c *compiler) variable(e *syntax.Name) expression {
	switch {
	case e.Local == nil:
		key, at := value(lua.LString(e.Text)), c.site(e.Line, nil)
		return func(f *frame) value { return f.index(at, f.function.globals, key) }
	case e.Upvalue < 0:
		return localOf(e.Local).get
	}
	i := e.Upvalue
	return func(f *frame) value { return f.function.cells[i].value }
}

func (c *compiler) comparison(e *syntax.Binary, left expression) expression {
	right, at := c.expression(e.Right), c.site(e.Line)
	left, right = inOrder(e.Left, left, right)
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

// concatenation compiles an entire chain of .. operators at once, to avoid intermediate strings.
func (c *compiler) concatenation(e *syntax.Binary) expression {
	operands := []syntax.Expr{e.Left}
	for next, ok := e.Right.(*syntax.Binary); ok && next.Operator == ".."; next, ok = e.Right.(*syntax.Binary) {
		operands, e = append(operands, next.Left), next
	}
	operands = append(operands, e.Right)
	parts, at := c.expressions(operands), c.site(e.Line, operands...)
	return func(f *frame) value {
		values := make([]value, len(parts))
		for i, part := range parts {
			values[i] = part(f)
		}
		return f.concatenate(at, values)
	}
}

// expressions compiles operands whose values are live at the same time.
func (c *compiler) expressions(all []syntax.Expr) []expression {
	levels := 1 + len(all)*valueBytes/levelBytes
	c.descend(levels)
	defer c.descend(-levels)
	compiled := make([]expression, len(all))
	for i, e := range all {
		compiled[i] = c.expression(e)
	}
	return compiled
}

// list compiles an expression list whose last element may yield multiple values.
func (c *compiler) list(all []syntax.Expr) list {
	isOpen := len(all) > 0 && isMultiValue(all[len(all)-1])
	if isOpen {
		all, last := all[:len(all)-1], all[len(all)-1]
		head := c.list1(all)
		levels := 1 + len(all)*valueBytes/levelBytes
		c.descend(levels)
		defer c.descend(-levels)
		rest := c.multiValue(last)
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
func (c *compiler) list1(all []syntax.Expr) list {
	each := c.expressions(all)
	return func(f *frame, to []value) []value {
		for _, e := range each {
			to = append(to, e(f))
		}
		return to
	}
}

func isMultiValue(e syntax.Expr) bool {
	switch e.(type) {
	case *syntax.Call, *syntax.Vararg:
		return !e.Info().InParens
	}
	return false
}

// multiValue compiles a call or a vararg expression. The slice that the compiled function returns must not be modified.
func (c *compiler) multiValue(e syntax.Expr) func(*frame) []value {
	c.enter()
	defer c.leave()
	if call, ok := e.(*syntax.Call); ok {
		prepare := c.call(call, c.expression(call.Callee))
		return func(f *frame) []value { return f.call(prepare(f)) }
	}
	return func(f *frame) []value { return f.varargs }
}

// call compiles the setup of a call whose callee is already compiled. The result evaluates the function and its arguments.
func (c *compiler) call(e *syntax.Call, callee expression) func(*frame) (value, []value) {
	args, capacity := c.list(e.Args), len(e.Args)+1
	if e.Method == "" {
		at := c.site(e.Line, e.Callee)
		return func(f *frame) (value, []value) {
			fn, values := callee(f), args(f, make([]value, 0, capacity))
			f.at = at
			return fn, values
		}
	}
	lookup, name := c.site(e.MethodLine, e.Callee), value(lua.LString(e.Method))
	at := &site{e.Line, []origin{{"method", e.Method}}}
	return func(f *frame) (value, []value) {
		self := callee(f)
		fn, values := f.index(lookup, self, name), args(f, append(make([]value, 0, capacity), self))
		f.at = at
		return fn, values
	}
}

func (c *compiler) closure(e *syntax.Function) expression {
	p := compileFunction(e, c.chunk)
	return func(f *frame) value {
		f.Spend(closureSteps+len(p.captures), closureBytes+len(p.captures)*cellBytes)
		cells := make([]*cell, len(p.captures))
		for i, from := range p.captures {
			if from.IsSlot {
				cells[i] = f.slots[from.Index].(*cell)
			} else {
				cells[i] = f.function.cells[from.Index]
			}
		}
		return f.expose(&function{prototype: p, cells: cells, globals: f.function.globals})
	}
}
