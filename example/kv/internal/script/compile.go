package script

import (
	"errors"
	"fmt"

	lua "github.com/yuin/gopher-lua"

	"github.com/connectraft/connect/example/kv/internal/lualib"
	"github.com/connectraft/connect/example/kv/internal/syntax"
)

// The compiler turns a syntax tree into Go closures of these types. They are stateless, so all machines share them.
type (
	expression func(*frame) value
	list       func(f *frame, to []value) []value // appends any number of values
	statement  func(*frame) flow
)

// flow is the control flow outcome of a statement.
type flow int

const (
	flowNext flow = iota
	flowBreak
	flowReturn
)

// prototype is a compiled function.
type prototype struct {
	chunk    *chunk
	params   []local
	slots    int              // maximum number of live locals
	captures []syntax.Capture // source of each upvalue
	levels   int              // maximum nesting depth of the compiled Go closures
	zeros    []value          // the constants 0 and -0; see numeral
	body     statement
}

// chunk holds the names of a Lua chunk: short for Lua's error messages, and source for the suffix that Redis appends.
type chunk struct{ short, source string }

// local is a variable in a slot of a frame.
type local struct {
	slot       int
	isCaptured bool // its slot holds a cell
}

// site is the source location of an operation, for error messages.
type site struct {
	line     int
	operands []origin
}

// origin describes where a value came from, such as local 'x'. It is zero for a computed value.
type origin struct{ kind, name string }

// compiler compiles one function.
type compiler struct {
	*prototype
	folded map[syntax.Expr]float64 // see fold
	level  int
	nodes  int // nodes compiled in the current statement; each costs one step
}

// compile compiles text as a function body. It returns the number of tokens consumed even on error. natives is the number of active
// Go function calls.
func compile(text string, name *chunk, natives int) (p *prototype, tokens int, err error) {
	if len(text) > sourceBytesMax {
		return nil, 0, errTooLong(name)
	}
	main, tokens, err := syntax.Parse(text, tokensMax, natives)
	if errors.Is(err, syntax.ErrTooLong) {
		return nil, tokens, errTooLong(name)
	} else if err != nil {
		return nil, tokens, fmt.Errorf("%s:%w", shorten(name.source, syntaxNameMax), err)
	}
	return compileFunction(main, name), tokens, nil
}

func errTooLong(name *chunk) error {
	return fmt.Errorf("%s: the source has more than %d bytes or %d tokens", name.short, sourceBytesMax, tokensMax)
}

func compileFunction(e *syntax.Function, name *chunk) *prototype {
	p := &prototype{chunk: name, params: localsOf(e.Params), slots: e.Slots, captures: e.Captures}
	c := &compiler{prototype: p, folded: map[syntax.Expr]float64{}}
	if p.body = c.block(e.Body); e.Arg != nil {
		p.body = withArg(localOf(e.Arg), e.FillsArg, p.body)
	}
	return p
}

// enter and leave are called around each tree node, to track cost and nesting depth.
func (c *compiler) enter() {
	c.nodes++
	c.descend(1)
}

func (c *compiler) leave() { c.descend(-1) }

func (c *compiler) descend(levels int) {
	c.level += levels
	c.levels = max(c.levels, c.level)
}

// site describes an operation whose operands have been compiled.
func (c *compiler) site(line int, operands ...syntax.Expr) *site {
	s := &site{line: line, operands: make([]origin, len(operands))}
	for i, operand := range operands {
		s.operands[i] = c.origin(operand)
	}
	return s
}

func (c *compiler) origin(e syntax.Expr) origin {
	switch e := e.(type) {
	case *syntax.Name:
		switch {
		case e.Local == nil:
			return origin{"global", e.Text}
		case e.Upvalue < 0:
			return origin{"local", e.Text}
		}
		return origin{"upvalue", e.Text}
	case *syntax.Index:
		if key, ok := e.Key.(*syntax.Constant); ok {
			if name, ok := key.Value.(string); ok {
				return origin{"field", name}
			}
		}
		return origin{"field", "?"}
	case *syntax.Binary:
		if isLogical(e) && c.reachesRight(e) {
			return c.origin(e.Right)
		}
	}
	return origin{}
}

func isLogical(e *syntax.Binary) bool { return e.Operator == "and" || e.Operator == "or" }

// reachesRight reports whether C Lua's error messages would name the right operand of "and" or "or". C Lua finds the name by
// symbolically executing the bytecode, taking every conditional jump.
func (c *compiler) reachesRight(e *syntax.Binary) bool {
	shortCircuitOn := e.Operator == "or"
	return c.outcome(e.Left, shortCircuitOn) != shortCircuitOn
}

// outcome returns the value of a condition if all its jumps are taken. Its last test jumps when the result equals jumpsOn.
func (c *compiler) outcome(e syntax.Expr, jumpsOn bool) bool {
	switch e := e.(type) {
	case *syntax.Constant:
		return e.Value != nil && e.Value != false
	case *syntax.Unary:
		if e.Operator == "not" {
			return !c.outcome(e.Operand, !jumpsOn)
		}
	case *syntax.Binary:
		if isLogical(e) && c.reachesRight(e) {
			return c.outcome(e.Right, jumpsOn)
		} else if isLogical(e) {
			return e.Operator == "or"
		}
	}
	_, isNumeral := c.folded[e]
	return isNumeral || jumpsOn
}

// withArg wraps the body of a vararg function to initialize the implicit local "arg", to a table of the extra arguments or to nil.
func withArg(arg local, needsTable bool, run statement) statement {
	return func(f *frame) flow {
		if arg.declare(f, lua.LNil); needsTable {
			t := lualib.NewTable(&f.meter, len(f.varargs), 1)
			f.store(t, 0, f.varargs)
			f.rawSet(nil, t, lua.LString("n"), lua.LNumber(len(f.varargs)))
			arg.set(f, t)
		}
		return run(f)
	}
}

func localOf(v *syntax.Variable) local { return local{v.Slot, v.IsCaptured} }

func localsOf(all []*syntax.Variable) []local {
	locals := make([]local, len(all))
	for i, v := range all {
		locals[i] = localOf(v)
	}
	return locals
}

// declare initializes a local. A captured local gets a new cell, so closures from earlier loop iterations keep their own.
func (l local) declare(f *frame, v value) {
	if l.isCaptured {
		v = &cell{v}
	}
	f.slots[l.slot] = v
}

func (l local) get(f *frame) value {
	if l.isCaptured {
		return f.slots[l.slot].(*cell).value
	}
	return f.slots[l.slot]
}

func (l local) set(f *frame, v value) {
	if l.isCaptured {
		f.slots[l.slot].(*cell).value = v
	} else {
		f.slots[l.slot] = v
	}
}
