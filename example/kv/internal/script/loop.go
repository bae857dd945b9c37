package script

import (
	lua "github.com/yuin/gopher-lua"

	"github.com/connectraft/connect/example/kv/internal/syntax"
)

// afterLoop converts the outcome of a loop body to the outcome of the loop: a break is consumed, and a return propagates.
func afterLoop(outcome flow) flow {
	if outcome == flowBreak {
		return flowNext
	}
	return outcome
}

func (c *compiler) whileLoop(s *syntax.Loop) statement {
	condition, body := c.expression(s.Condition), c.block(s.Body)
	steps := c.nodes
	return func(f *frame) flow {
		for isTrue(condition(f)) {
			if outcome := body(f); outcome != flowNext {
				return afterLoop(outcome)
			}
			f.step(steps)
		}
		return flowNext
	}
}

func (c *compiler) repeatLoop(s *syntax.Loop) statement {
	body, condition := c.block(s.Body), c.expression(s.Condition)
	steps := c.nodes
	return func(f *frame) flow {
		for {
			if outcome := body(f); outcome != flowNext {
				return afterLoop(outcome)
			}
			if isTrue(condition(f)) {
				return flowNext
			}
			f.step(steps)
		}
	}
}

func (c *compiler) numericFor(s *syntax.For) statement {
	first, last, by := c.expression(s.Values[0]), c.expression(s.Values[1]), constant(lua.LNumber(1))
	if len(s.Values) > 2 {
		by = c.expression(s.Values[2])
	}
	at, counter, body := c.site(s.Line), localOf(s.Locals[0]), c.block(s.Body)
	return func(f *frame) flow {
		a, b, c := first(f), last(f), by(f)
		n, limit, step := f.loopNumber(at, a, "initial value"), f.loopNumber(at, b, "limit"), f.loopNumber(at, c, "step")
		for n = n - step + step; step > 0 && n <= limit || !(step > 0) && limit <= n; n += step {
			f.step(iterationSteps)
			counter.declare(f, lua.LNumber(n))
			if outcome := body(f); outcome != flowNext {
				return afterLoop(outcome)
			}
		}
		return flowNext
	}
}

func (f *frame) loopNumber(at *site, v value, what string) float64 {
	n, ok := f.number(v)
	if !ok {
		f.fail(at, "'for' "+what+" must be a number")
	}
	return n
}

func (c *compiler) genericFor(s *syntax.For) statement {
	at := &site{s.Line, []origin{{name: "(for generator)"}}}
	values, declared, body := c.list(s.Values), localsOf(s.Locals), c.block(s.Body)
	return func(f *frame) flow {
		next, state, control := firstThree(values(f, make([]value, 0, 3)))
		for {
			f.at = at
			results := f.call(next, []value{state, control})
			if control = nth(results, 0); control == lua.LNil {
				return flowNext
			}
			f.step(len(declared))
			f.declare(declared, results)
			if outcome := body(f); outcome != flowNext {
				return afterLoop(outcome)
			}
		}
	}
}

func firstThree(values []value) (a, b, c value) {
	return nth(values, 0), nth(values, 1), nth(values, 2)
}
