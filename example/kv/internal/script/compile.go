package script

import (
	"errors"
	"fmt"
	"strings"

	lua "github.com/yuin/gopher-lua"
	"github.com/yuin/gopher-lua/ast"
	"github.com/yuin/gopher-lua/parse"

	"github.com/connectraft/connect/example/kv/internal/lualib"
)

// The compiler turns a syntax tree into Go functions of these types. They hold no state, so all machines share them.
type (
	expression func(*frame) value
	list       func(f *frame, to []value) []value // appends any number of values
	statement  func(*frame) flow
)

// flow is how a statement has ended.
type flow int

const (
	onward flow = iota
	broke
	returned
)

// prototype is a compiled function.
type prototype struct {
	chunk    *chunk
	params   []*local
	isVararg bool
	slots    int       // how many locals it has at a time
	captures []capture // where a closure gets its cells from
	levels   int       // how deeply its Go functions call each other
	zeros    []value   // its constants that are 0 or -0
	body     statement
}

// chunk names a source text: in messages of Lua, and in the suffix that Redis adds to them.
type chunk struct{ short, source string }

type local struct {
	name       string
	owner      *prototype
	slot       int
	isCaptured bool // its slot holds a cell; final only when its block is compiled
	isRead     bool
	shadows    *local // of the same name
}

// capture is a local of an enclosing function. It is in a slot of the function directly around, or in a cell of that function.
type capture struct {
	local  *local
	isSlot bool
	index  int
}

// site is an operation in the source, for error messages.
type site struct {
	line     int
	operands []origin
}

// origin tells where a value came from, such as local 'x'. It is zero for a computed value.
type origin struct{ kind, name string }

type compiler struct {
	chunk    *chunk
	visible  map[string]*local
	numerals map[ast.Expr]float64
	ends     map[longString]int
	scope    *scope
	line     int // the last one seen
	nesting  int
	nodes    int // since the start of the statement, which costs as many steps
}

// scope is a function that is being compiled.
type scope struct {
	*prototype
	outer    *scope
	locals   []*local
	loops    int
	level    int
	usesDots bool
}

type syntaxError struct{ error }

// compile returns the function that a source text is the body of, and how many tokens the text has.
func compile(text string, name *chunk) (p *prototype, tokens int, err error) {
	ends := map[longString]int{}
	if tokens, err = countTokens(text, name, ends); err != nil {
		return nil, 0, err
	}
	block, err := parse.Parse(strings.NewReader(text), name.short)
	if err != nil {
		return nil, 0, parseError(err, text, name)
	}
	defer func() {
		switch r := recover().(type) {
		case nil:
		case syntaxError:
			err = r.error
		default:
			panic(r)
		}
	}()
	c := &compiler{chunk: name, visible: map[string]*local{}, numerals: map[ast.Expr]float64{}, ends: ends, line: 1}
	return c.function(nil, true, block), tokens, nil
}

// longString is a string that goes on after the line in which it begins. The tree does not say where it ends.
type longString struct {
	line int
	text string
}

// countTokens refuses a text before the parser, which has no bounds, takes too much memory for it. It notes the last lines of long strings.
func countTokens(text string, name *chunk, ends map[longString]int) (count int, err error) {
	scanner, lexer := parse.NewScanner(strings.NewReader(text), name.short), new(parse.Lexer)
	for ; count <= tokensMax && len(text) <= sourceBytesMax; count++ {
		token, err := scanner.Scan(lexer)
		if err != nil || token.Type == parse.EOF {
			return count, nil // the parser reports the error
		}
		if token.Type == parse.TString && scanner.Pos.Line > token.Pos.Line {
			ends[longString{token.Pos.Line, token.Str}] = scanner.Pos.Line
		}
	}
	return 0, fmt.Errorf("%s: the source has more than %d bytes or %d tokens", name.short, sourceBytesMax, tokensMax)
}

func parseError(err error, text string, name *chunk) error {
	e, ok := errors.AsType[*parse.Error](err)
	if !ok {
		return err
	}
	line, near, message := e.Pos.Line, e.Token, strings.Replace(e.Message, "unterminated", "unfinished", 1)
	if line == parse.EOF {
		line, near = 1+strings.Count(text, "\n"), "<eof>"
	}
	if message == "syntax error" || message == "parse error" || message == "Invalid token" {
		message = "unexpected symbol"
	}
	return fmt.Errorf("%s:%d: %s near '%.80s'", name.short, line, message, near)
}

func (c *compiler) refuse(format string, args ...any) {
	panic(syntaxError{fmt.Errorf("%s:%d: %s", c.chunk.short, c.line, fmt.Sprintf(format, args...))})
}

// enter and leave surround each node of the tree.
func (c *compiler) enter(node ast.PositionHolder) {
	c.line = max(c.line, node.Line())
	c.nodes++
	if c.nesting++; c.nesting > nestingMax {
		c.refuse("chunk has too many syntax levels")
	}
	c.descend(1)
}

func (c *compiler) leave() {
	c.nesting--
	c.descend(-1)
}

func (c *compiler) descend(levels int) {
	c.scope.level += levels
	c.scope.levels = max(c.scope.levels, c.scope.level)
}

// site describes an operation whose operands have just been compiled.
func (c *compiler) site(operands ...ast.Expr) *site {
	s := &site{line: c.line, operands: make([]origin, len(operands))}
	for i, operand := range operands {
		s.operands[i] = c.origin(operand)
	}
	return s
}

func (c *compiler) origin(e ast.Expr) origin {
	switch e := e.(type) {
	case *ast.IdentExpr:
		switch l := c.visible[e.Value]; {
		case l == nil:
			return origin{"global", e.Value}
		case l.owner == c.scope.prototype:
			return origin{"local", e.Value}
		}
		return origin{"upvalue", e.Value}
	case *ast.AttrGetExpr:
		if key, ok := e.Key.(*ast.StringExpr); ok {
			return origin{"field", key.Value}
		}
		return origin{"field", "?"}
	case *ast.LogicalOpExpr: // C Lua names the right side if there is no test before it, or the first test jumps to it
		inner, ok := e.Lhs.(*ast.LogicalOpExpr)
		if c.needsNoTest(e) || ok && inner.Operator != e.Operator && !c.needsNoTest(inner) {
			return c.origin(e.Rhs)
		}
	}
	return origin{}
}

// needsNoTest reports whether the left side is a constant that cannot be the result.
func (c *compiler) needsNoTest(e *ast.LogicalOpExpr) bool {
	switch e.Lhs.(type) {
	case *ast.NilExpr, *ast.FalseExpr:
		return e.Operator == "or"
	case *ast.TrueExpr, *ast.StringExpr:
		return e.Operator == "and"
	}
	_, isNumeral := c.numerals[e.Lhs]
	return isNumeral && e.Operator == "and"
}

func (c *compiler) function(params []string, isVararg bool, body []ast.Stmt) *prototype {
	p := &prototype{chunk: c.chunk, isVararg: isVararg}
	c.scope = &scope{prototype: p, outer: c.scope}
	p.params = c.declare(params...)
	if isVararg && c.scope.outer != nil {
		p.body = c.blockWithArg(body)
	} else {
		p.body = c.block(body)
	}
	c.forget(0)
	c.scope = c.scope.outer
	return p
}

// blockWithArg compiles the body of a vararg function. Its local arg is a table of the arguments, or nil if it uses the three dots.
func (c *compiler) blockWithArg(body []ast.Stmt) statement {
	arg, run := c.declare("arg")[0], c.block(body)
	needsTable := arg.isRead && !c.scope.usesDots
	return func(f *frame) flow {
		if arg.begin(f, lua.LNil); needsTable {
			t := lualib.NewTable(&f.meter, len(f.varargs), 1)
			f.store(t, 0, f.varargs)
			f.rawSet(nil, t, lua.LString("n"), lua.LNumber(len(f.varargs)))
			arg.set(f, t)
		}
		return run(f)
	}
}

func (c *compiler) declare(names ...string) []*local {
	s, declared := c.scope, make([]*local, len(names))
	for i, name := range names {
		if len(s.locals) == localsMax {
			c.refuse("function has more than %d local variables", localsMax)
		}
		l := &local{name: name, owner: s.prototype, slot: len(s.locals), shadows: c.visible[name]}
		s.locals, c.visible[name], declared[i] = append(s.locals, l), l, l
	}
	s.slots = max(s.slots, len(s.locals))
	return declared
}

// forget ends the scope of all locals of the function but the first ones.
func (c *compiler) forget(keep int) {
	s := c.scope
	for i := len(s.locals) - 1; i >= keep; i-- {
		c.visible[s.locals[i].name] = s.locals[i].shadows
	}
	s.locals = s.locals[:keep]
}

// capture returns the index of the cell through which a function reaches a local of a function around it.
func (c *compiler) capture(s *scope, l *local) int {
	for i, known := range s.captures {
		if known.local == l {
			return i
		}
	}
	if len(s.captures) == capturesMax {
		c.refuse("function has more than %d upvalues", capturesMax)
	}
	l.isCaptured = true
	from := capture{local: l, isSlot: l.owner == s.outer.prototype, index: l.slot}
	if !from.isSlot {
		from.index = c.capture(s.outer, l)
	}
	s.captures = append(s.captures, from)
	return len(s.captures) - 1
}

// begin gives a local its first value. Closures that were made in an earlier turn of a loop keep their cell.
func (l *local) begin(f *frame, v value) {
	if l.isCaptured {
		v = &cell{v}
	}
	f.slots[l.slot] = v
}

func (l *local) get(f *frame) value {
	if l.isCaptured {
		return f.slots[l.slot].(*cell).value
	}
	return f.slots[l.slot]
}

func (l *local) set(f *frame, v value) {
	if l.isCaptured {
		f.slots[l.slot].(*cell).value = v
	} else {
		f.slots[l.slot] = v
	}
}
