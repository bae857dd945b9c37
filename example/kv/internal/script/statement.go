package script

import (
	lua "github.com/yuin/gopher-lua"

	"github.com/connectraft/connect/example/kv/internal/syntax"
)

// block compiles a statement list. Each statement costs one step per node, excluding nested blocks and functions.
func (c *compiler) block(all []syntax.Stmt) statement {
	type metered struct {
		run   statement
		steps int
	}
	c.descend(1)
	outerNodes, compiled := c.nodes, make([]metered, len(all))
	for i, s := range all {
		c.nodes = 0
		run := c.statement(s)
		compiled[i] = metered{run, c.nodes}
	}
	c.nodes = outerNodes
	c.descend(-1)
	return func(f *frame) flow {
		for _, s := range compiled {
			f.step(s.steps)
			if outcome := s.run(f); outcome != flowNext {
				return outcome
			}
		}
		return flowNext
	}
}

func (c *compiler) statement(s syntax.Stmt) statement {
	c.enter()
	defer c.leave()
	switch s := s.(type) {
	case *syntax.Declare:
		return c.locals(s)
	case *syntax.Assign:
		return c.assignment(s)
	case *syntax.Call:
		call := c.expression(s)
		return func(f *frame) flow { call(f); return flowNext }
	case *syntax.Do:
		return c.block(s.Body)
	case *syntax.If:
		return c.ifStatement(s)
	case *syntax.Loop:
		if s.TestsLast {
			return c.repeatLoop(s)
		}
		return c.whileLoop(s)
	case *syntax.For:
		if s.IsNumeric {
			return c.numericFor(s)
		}
		return c.genericFor(s)
	case *syntax.Return:
		return c.returnStatement(s.Values)
	}
	return func(*frame) flow { return flowBreak }
}

func (c *compiler) locals(s *syntax.Declare) statement {
	if s.IsRecursive {
		l, closure := localOf(s.Locals[0]), c.expression(s.Values[0])
		return func(f *frame) flow {
			l.declare(f, lua.LNil)
			l.set(f, closure(f))
			return flowNext
		}
	}
	if len(s.Locals) == 1 && len(s.Values) == 1 {
		e, l := c.expression(s.Values[0]), localOf(s.Locals[0])
		return func(f *frame) flow { l.declare(f, e(f)); return flowNext }
	}
	values, declared := c.list(s.Values), localsOf(s.Locals)
	c.nodes += len(declared)
	return func(f *frame) flow {
		f.declare(declared, values(f, make([]value, 0, len(declared))))
		return flowNext
	}
}

func (f *frame) declare(locals []local, values []value) {
	for i, l := range locals {
		l.declare(f, nth(values, i))
	}
}

// target is the left side of an assignment. Its table and key, if it has them, are evaluated before the right side.
type target struct {
	table, key     expression
	tableAt, keyAt int // indexes into the evaluated values of a multiple assignment
	store          func(f *frame, table, key, v value)
}

func (c *compiler) target(s *syntax.Assign, i int) target {
	c.enter()
	defer c.leave()
	name, ok := s.Targets[i].(*syntax.Name)
	if !ok {
		return c.fieldTarget(s, i)
	}
	none := constant(lua.LNil)
	t := target{table: none, key: none}
	switch {
	case name.Local == nil:
		key, at := value(lua.LString(name.Text)), c.site(s.Line, nil)
		t.store = func(f *frame, _, _, v value) { f.assign(at, f.function.globals, key, v) }
	case name.Upvalue < 0:
		l := localOf(name.Local)
		t.store = func(f *frame, _, _, v value) { l.set(f, v) }
		if l.isCaptured {
			t.table = l.get // see storedOperand
		}
	default:
		upvalue := name.Upvalue
		t.store = func(f *frame, _, _, v value) { f.function.cells[upvalue].value = v }
	}
	return t
}

func (c *compiler) fieldTarget(s *syntax.Assign, i int) target {
	field := s.Targets[i].(*syntax.Index)
	table, key, at := c.expression(field.Object), c.expression(field.Key), c.site(s.Line, field.Object)
	tableAt, rereadTable := storedOperand(field.Object, 2*i, s.Targets[i+1:])
	keyAt, rereadKey := storedOperand(field.Key, 2*i+1, s.Targets[i+1:])
	return target{table, key, tableAt, keyAt, func(f *frame, table, key, v value) {
		if rereadTable != nil {
			table = rereadTable(f)
		}
		if rereadKey != nil {
			key = rereadKey(f)
		}
		f.assign(at, table, key, v)
	}}
}

func (t target) assign(e expression) statement {
	return func(f *frame) flow {
		t.store(f, t.table(f), t.key(f), e(f))
		return flowNext
	}
}

func (c *compiler) assignment(s *syntax.Assign) statement {
	if len(s.Targets) == 1 && len(s.Values) == 1 {
		return c.target(s, 0).assign(c.expression(s.Values[0]))
	}
	levels := 3 * len(s.Targets) * valueBytes / levelBytes
	c.descend(levels)
	defer c.descend(-levels)
	targets := make([]target, len(s.Targets))
	for i := range targets {
		targets[i] = c.target(s, i)
	}
	right := c.list(s.Values)
	return func(f *frame) flow {
		values := make([]value, 0, 3*len(targets))
		for _, t := range targets {
			values = append(values, t.table(f), t.key(f))
		}
		values = right(f, values)
		for i := len(targets) - 1; i >= 0; i-- {
			t := &targets[i]
			t.store(f, values[t.tableAt], values[t.keyAt], nth(values, 2*len(targets)+i))
		}
		return flowNext
	}
}

func (c *compiler) ifStatement(s *syntax.If) statement {
	conditions, blocks := make([]expression, len(s.Blocks)), make([]statement, len(s.Blocks))
	for i, block := range s.Blocks {
		conditions[i], blocks[i] = c.expression(s.Conditions[i]), c.block(block)
	}
	otherwise := c.block(s.Else)
	return func(f *frame) flow {
		for i, condition := range conditions {
			if isTrue(condition(f)) {
				return blocks[i](f)
			}
		}
		return otherwise(f)
	}
}

// returnStatement compiles a return statement. A tail call is deferred to callClosure, which reuses the frame.
func (c *compiler) returnStatement(all []syntax.Expr) statement {
	if len(all) == 1 && isMultiValue(all[0]) {
		if call, ok := all[0].(*syntax.Call); ok {
			prepare := c.call(call, c.expression(call.Callee))
			return func(f *frame) flow {
				callee, args := prepare(f)
				if fn := unwrapFunction(callee); fn != nil && fn.prototype != nil {
					f.next, f.results = fn, args
				} else {
					f.results = f.call(callee, args)
				}
				return flowReturn
			}
		}
	}
	values, capacity := c.list(all), len(all)
	return func(f *frame) flow {
		f.results = values(f, make([]value, 0, capacity))
		return flowReturn
	}
}
