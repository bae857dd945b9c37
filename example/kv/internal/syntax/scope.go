package syntax

import (
	"fmt"
	"slices"
)

// scope is a function that is being read.
type scope struct {
	*Function
	outer    *scope
	depth    int
	line     int         // in which it begins; 0 for a whole text
	locals   []*Variable // that are visible, by slot
	hidden   int         // locals that Lua counts for the state of loops
	held     int         // see hold
	captured []*Variable // for each of Captures
	loops    int
	usesDots bool
}

// checkLimit refuses a function that has too many of something.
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

// addLocal appends a local to those that a statement declares. It is not visible yet.
func (p *parser) addLocal(to []*Variable, name string) []*Variable {
	s := p.scope
	slot := len(s.locals) + len(to)
	p.checkLimit(s, s.hidden+slot+1, localsMax, "local variables")
	return append(to, &Variable{Slot: slot, name: name, depth: s.depth})
}

// show makes locals visible.
func (p *parser) show(locals []*Variable) {
	s := p.scope
	for _, v := range locals {
		v.shadows, p.visible[v.name] = p.visible[v.name], v
	}
	s.locals = append(s.locals, locals...)
	s.Slots = max(s.Slots, len(s.locals))
}

// forget ends all locals of the function but the first ones.
func (p *parser) forget(keep int) {
	s := p.scope
	for _, v := range slices.Backward(s.locals[keep:]) {
		p.visible[v.name] = v.shadows
	}
	s.locals = s.locals[:keep]
}

// variable takes a name and resolves it.
func (p *parser) variable() *Name {
	text := p.expect(aName).text
	e := &Name{Node: p.node(), Text: text, Local: p.visible[text], Upvalue: -1}
	if v := e.Local; v != nil {
		if v.isNamed = true; v.depth < p.scope.depth {
			e.Upvalue = p.capture(p.scope, v)
		}
	}
	return e
}

// capture returns the index of the upvalue through which a function reaches a local of a function around it.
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

// hold counts values that a statement has to keep while it computes others, such as the arguments of a call. Lua has a fixed room for
// them and the locals. Where Redis needs more room than is counted here, because a function has over 256 constants, the parser
// accepts a value or two more.
func (p *parser) hold(values int) {
	s := p.scope
	if s.held += values; len(s.locals)+s.hidden+s.held > heldMax {
		p.refuse("function or expression too complex")
	}
}

// release lets go of all held values but the first ones.
func (p *parser) release(keep int) { p.scope.held = keep }

// holdOperand holds an operand, unless it is a constant or a local, which an operator uses where it is.
func (p *parser) holdOperand(e Expr) {
	if !isConstant(e) {
		p.holdObject(e)
	}
}

// isConstant reports whether Lua computes a value while it compiles.
func isConstant(e Expr) bool {
	for u, ok := e.(*Unary); ok && u.Operator == "not"; u, ok = e.(*Unary) {
		e = u.Operand
	}
	_, ok := e.(*Constant)
	return ok || e.Info().isNumeric
}

// holdObject counts a value against the limit of hold. A local is already counted.
func (p *parser) holdObject(e Expr) {
	if name, ok := e.(*Name); !ok || name.Local == nil || name.Upvalue >= 0 {
		p.hold(1)
	}
}
