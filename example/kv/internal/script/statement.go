package script

import (
	lua "github.com/yuin/gopher-lua"
	"github.com/yuin/gopher-lua/ast"
)

// block compiles statements with a scope of their own.
func (c *compiler) block(all []ast.Stmt) statement {
	defer c.forget(len(c.scope.locals))
	return c.statements(all)
}

// statements compiles a sequence. Each statement costs a step for every node of it, without the blocks and functions that it contains.
func (c *compiler) statements(all []ast.Stmt) statement {
	type priced struct {
		run   statement
		steps int
	}
	c.descend(1)
	outerNodes, compiled := c.nodes, make([]priced, len(all))
	for i, s := range all {
		c.nodes = 0
		run := c.statement(s)
		compiled[i] = priced{run, c.nodes}
	}
	c.nodes = outerNodes
	c.descend(-1)
	return func(f *frame) flow {
		for _, s := range compiled {
			f.step(s.steps)
			if end := s.run(f); end != onward {
				return end
			}
		}
		return onward
	}
}

func (c *compiler) statement(s ast.Stmt) statement {
	c.enter(s)
	defer c.leave()
	switch s := s.(type) {
	case *ast.LocalAssignStmt:
		return c.locals(s)
	case *ast.AssignStmt:
		return c.assignment(s)
	case *ast.FuncDefStmt:
		return c.definition(s)
	case *ast.FuncCallStmt:
		call := c.expression(s.Expr)
		return func(f *frame) flow { call(f); return onward }
	case *ast.DoBlockStmt:
		return c.block(s.Stmts)
	case *ast.IfStmt:
		return c.choice(s)
	case *ast.WhileStmt:
		return c.whileLoop(s)
	case *ast.RepeatStmt:
		return c.repeatLoop(s)
	case *ast.NumberForStmt:
		return c.countingLoop(s)
	case *ast.GenericForStmt:
		return c.iteratorLoop(s)
	case *ast.ReturnStmt:
		return c.returning(s.Exprs)
	case *ast.BreakStmt:
		if c.scope.loops == 0 {
			c.refuse("no loop to break")
		}
		return func(*frame) flow { return broke }
	}
	c.refuse("Lua 5.1 has no goto")
	return nil
}

func (c *compiler) locals(s *ast.LocalAssignStmt) statement {
	if s.LastLine() != 0 { // the parser sets it only for "local function", which sees its own name
		l, closure := c.declare(s.Names...)[0], c.expression(s.Exprs[0])
		return func(f *frame) flow {
			l.begin(f, lua.LNil)
			l.set(f, closure(f))
			return onward
		}
	}
	if len(s.Names) == 1 && len(s.Exprs) == 1 {
		e, l := c.expression(s.Exprs[0]), c.declare(s.Names...)[0]
		return func(f *frame) flow { l.begin(f, e(f)); return onward }
	}
	values, declared := c.list(s.Exprs), c.declare(s.Names...)
	c.nodes += len(declared)
	return func(f *frame) flow {
		f.begin(declared, values(f, make([]value, 0, len(declared))))
		return onward
	}
}

func (f *frame) begin(locals []*local, values []value) {
	for i, l := range locals {
		l.begin(f, nth(values, i))
	}
}

// target is the left side of an assignment. Its table and key, if it has them, are evaluated before the right side.
type target struct {
	table, key expression
	at         *site // nil for a local
	store      func(f *frame, table, key, v value)
}

func (c *compiler) target(e ast.Expr) target {
	c.enter(e)
	defer c.leave()
	none := constant(lua.LNil)
	if field, ok := e.(*ast.AttrGetExpr); ok {
		table, key, at := c.expression(field.Object), c.expression(field.Key), c.site(field.Object)
		return target{table, key, at, func(f *frame, table, key, v value) { f.assign(at, table, key, v) }}
	}
	name := e.(*ast.IdentExpr).Value
	l := c.visible[name]
	switch {
	case l == nil:
		at := c.site(nil)
		return target{none, constant(lua.LString(name)), at, func(f *frame, _, key, v value) { f.assign(at, f.function.globals, key, v) }}
	case l.owner == c.scope.prototype:
		return target{none, none, nil, func(f *frame, _, _, v value) { l.set(f, v) }}
	}
	i := c.capture(c.scope, l)
	return target{none, none, nil, func(f *frame, _, _, v value) { f.function.cells[i].value = v }}
}

// endsIn sets the line of the target's errors, which is the last one of the assignment.
func (t target) endsIn(line int) {
	if t.at != nil {
		t.at.line = line
	}
}

func (t target) assign(e expression) statement {
	return func(f *frame) flow {
		t.store(f, t.table(f), t.key(f), e(f))
		return onward
	}
}

func (c *compiler) assignment(s *ast.AssignStmt) statement {
	if len(s.Lhs) == 1 && len(s.Rhs) == 1 {
		t, e := c.target(s.Lhs[0]), c.expression(s.Rhs[0])
		t.endsIn(c.line)
		return t.assign(e)
	}
	if len(s.Lhs) > localsMax {
		c.refuse("function has more than %d variables in assignment", localsMax)
	}
	levels := 3 * len(s.Lhs) * valueBytes / levelBytes
	c.descend(levels)
	defer c.descend(-levels)
	targets := make([]target, len(s.Lhs))
	for i, e := range s.Lhs {
		targets[i] = c.target(e)
	}
	right := c.list(s.Rhs)
	for _, t := range targets {
		t.endsIn(c.line)
	}
	return func(f *frame) flow {
		values := make([]value, 0, 3*len(targets))
		for _, t := range targets {
			values = append(values, t.table(f), t.key(f))
		}
		values = right(f, values)
		for i := len(targets) - 1; i >= 0; i-- {
			targets[i].store(f, values[2*i], values[2*i+1], nth(values, 2*len(targets)+i))
		}
		return onward
	}
}

func (c *compiler) definition(s *ast.FuncDefStmt) statement {
	name, params := s.Name.Func, s.Func.ParList.Names
	if name == nil {
		name = &ast.AttrGetExpr{Object: s.Name.Receiver, Key: &ast.StringExpr{Value: s.Name.Method}}
		params = append([]string{"self"}, params...)
	}
	return c.target(name).assign(c.closure(params, s.Func))
}

func (c *compiler) choice(s *ast.IfStmt) statement {
	var conditions []expression
	var blocks []statement
	for {
		conditions, blocks = append(conditions, c.expression(s.Condition)), append(blocks, c.block(s.Then))
		if len(s.Else) != 1 {
			break
		}
		next, ok := s.Else[0].(*ast.IfStmt) // an elseif
		if !ok {
			break
		}
		s = next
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

// returning compiles a return statement. It leaves a tail call to the machine, which makes it in place of this call.
func (c *compiler) returning(all []ast.Expr) statement {
	if len(all) == 1 && hasManyValues(all[0]) {
		if call, ok := all[0].(*ast.FuncCallExpr); ok {
			prepare := c.call(call)
			return func(f *frame) flow {
				callee, args := prepare(f)
				if fn := own(callee); fn != nil && fn.prototype != nil {
					f.next, f.results = fn, args
				} else {
					f.results = f.call(callee, args)
				}
				return returned
			}
		}
	}
	values, room := c.list(all), len(all)
	return func(f *frame) flow {
		f.results = values(f, make([]value, 0, room))
		return returned
	}
}
