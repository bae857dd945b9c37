package syntax

import (
	"fmt"
	"slices"
)

// scope is the state of the function being parsed.
type scope struct {
	*Function
	outer      *scope
	depth      int
	line       int         // line of the definition; 0 for the main chunk
	locals     []*Variable // visible locals, indexed by slot
	hidden     int         // number of Lua's internal for loop variables
	temps      int         // number of registers that hold temporaries; see reserve
	captured   []*Variable // parallel to Captures
	loops      int
	usesVararg bool
}

// checkLimit fails with Lua's error message if count exceeds limit.
func (p *parser) checkLimit(s *scope, count, limit int, what string) {
	if count <= limit {
		return
	}
	function := "main function"
	if s.line != 0 {
		function = fmt.Sprintf("function at line %d", s.line)
	}
	p.fail(fmt.Sprintf("%s has more than %d %s", function, limit, what))
}

// addLocal appends a new local to a declaration list. It is not in scope until activateLocals is called.
func (p *parser) addLocal(to []*Variable, name string) []*Variable {
	s := p.scope
	slot := len(s.locals) + len(to)
	p.checkLimit(s, s.hidden+slot+1, localsMax, "local variables")
	return append(to, &Variable{Slot: slot, name: name, depth: s.depth})
}

func (p *parser) activateLocals(locals []*Variable) {
	s := p.scope
	for _, v := range locals {
		v.shadows, p.visible[v.name] = p.visible[v.name], v
	}
	s.locals = append(s.locals, locals...)
	s.Slots = max(s.Slots, len(s.locals))
}

// dropLocals takes all but the first keep locals out of scope.
func (p *parser) dropLocals(keep int) {
	s := p.scope
	for _, v := range slices.Backward(s.locals[keep:]) {
		p.visible[v.name] = v.shadows
	}
	s.locals = s.locals[:keep]
}

// variable parses a name and resolves it to a local, upvalue or global.
func (p *parser) variable() *Name {
	text := p.expect(tokenName).text
	e := &Name{Node: p.node(), Text: text, Local: p.visible[text], Upvalue: -1}
	if v := e.Local; v != nil {
		if v.isReferenced = true; v.depth < p.scope.depth {
			e.Upvalue = p.capture(p.scope, v)
		}
	}
	return e
}

// capture returns the index of the upvalue through which s accesses v, a local of an enclosing function.
func (p *parser) capture(s *scope, v *Variable) int {
	if i := slices.Index(s.captured, v); i >= 0 {
		return i
	}
	from := Capture{IsSlot: v.depth == s.outer.depth, Index: v.Slot}
	if !from.IsSlot {
		from.Index = p.capture(s.outer, v)
	}
	v.IsCaptured = true
	s.captured, s.Captures = append(s.captured, v), append(s.Captures, from)
	p.checkLimit(s, len(s.captured), upvaluesMax, "upvalues")
	return len(s.captured) - 1
}

// reserve accounts for registers that hold temporaries, such as call arguments, to enforce Lua's limit on temporaries plus locals. In
// a function with over 256 constants, Redis needs extra registers that are not counted here, so this parser accepts one or two more
// values.
func (p *parser) reserve(values int) {
	s := p.scope
	if s.temps += values; len(s.locals)+s.hidden+s.temps > registersMax {
		p.syntaxError("function or expression too complex")
	}
}

// release frees all but the first keep temporary registers.
func (p *parser) release(keep int) { p.scope.temps = keep }

// reserveOperand reserves a register for e unless it is a constant or a local, which operators use in place.
func (p *parser) reserveOperand(e Expr) {
	if !isConstant(e) {
		p.reserveUnlessLocal(e)
	}
}

// isConstant reports whether Lua evaluates e at compile time.
func isConstant(e Expr) bool {
	for u, ok := e.(*Unary); ok && u.Operator == "not"; u, ok = e.(*Unary) {
		e = u.Operand
	}
	_, ok := e.(*Constant)
	return ok || e.Info().isNumeric
}

// reserveUnlessLocal reserves a register for e unless it is a local, which already has one.
func (p *parser) reserveUnlessLocal(e Expr) {
	if name, ok := e.(*Name); !ok || name.Local == nil || name.Upvalue >= 0 {
		p.reserve(1)
	}
}
