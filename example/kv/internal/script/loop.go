package script

import (
	lua "github.com/yuin/gopher-lua"
	"github.com/yuin/gopher-lua/ast"
)

// loopBody compiles the statements of a loop. The caller ends their scope.
func (c *compiler) loopBody(all []ast.Stmt) statement {
	c.scope.loops++
	defer func() { c.scope.loops-- }()
	return c.statements(all)
}

// afterLoop returns the flow of a loop whose body has ended with a break or a return.
func afterLoop(end flow) flow {
	if end == broke {
		return onward
	}
	return end
}

func (c *compiler) whileLoop(s *ast.WhileStmt) statement {
	defer c.forget(len(c.scope.locals))
	condition, body := c.expression(s.Condition), c.loopBody(s.Stmts)
	steps := c.nodes
	return func(f *frame) flow {
		for isTrue(condition(f)) {
			if end := body(f); end != onward {
				return afterLoop(end)
			}
			f.step(steps)
		}
		return onward
	}
}

func (c *compiler) repeatLoop(s *ast.RepeatStmt) statement {
	defer c.forget(len(c.scope.locals))
	body, condition := c.loopBody(s.Stmts), c.expression(s.Condition)
	steps := c.nodes
	return func(f *frame) flow {
		for {
			if end := body(f); end != onward {
				return afterLoop(end)
			}
			if isTrue(condition(f)) {
				return onward
			}
			f.step(steps)
		}
	}
}

func (c *compiler) countingLoop(s *ast.NumberForStmt) statement {
	defer c.forget(len(c.scope.locals))
	first, last, by := c.expression(s.Init), c.expression(s.Limit), constant(lua.LNumber(1))
	if s.Step != nil {
		by = c.expression(s.Step)
	}
	at, counter, body := c.site(), c.declare(s.Name)[0], c.loopBody(s.Stmts)
	return func(f *frame) flow {
		a, b, c := first(f), last(f), by(f)
		n, limit, step := f.loopNumber(at, a, "initial value"), f.loopNumber(at, b, "limit"), f.loopNumber(at, c, "step")
		for n = n - step + step; step > 0 && n <= limit || !(step > 0) && limit <= n; n += step {
			f.step(turnSteps)
			counter.begin(f, lua.LNumber(n))
			if end := body(f); end != onward {
				return afterLoop(end)
			}
		}
		return onward
	}
}

func (f *frame) loopNumber(at *site, v value, what string) float64 {
	n, ok := f.number(v)
	if !ok {
		f.fail(at, "'for' "+what+" must be a number")
	}
	return n
}

func (c *compiler) iteratorLoop(s *ast.GenericForStmt) statement {
	defer c.forget(len(c.scope.locals))
	line := max(c.line, s.Exprs[0].Line())
	if text, ok := s.Exprs[0].(*ast.StringExpr); ok { // Lua names the line in which the first token after "in" ends
		line = max(line, c.ends[longString{text.Line(), text.Value}])
	}
	at := &site{line, []origin{{name: "(for generator)"}}}
	values := c.list(s.Exprs)
	declared, body := c.declare(s.Names...), c.loopBody(s.Stmts)
	return func(f *frame) flow {
		next, state, control := firstThree(values(f, make([]value, 0, 3)))
		for {
			f.at = at
			results := f.call(next, []value{state, control})
			if control = nth(results, 0); control == lua.LNil {
				return onward
			}
			f.step(len(declared))
			f.begin(declared, results)
			if end := body(f); end != onward {
				return afterLoop(end)
			}
		}
	}
}

func firstThree(values []value) (a, b, c value) {
	return nth(values, 0), nth(values, 1), nth(values, 2)
}
