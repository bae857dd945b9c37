package syntax

// block parses statements in a new lexical scope.
func (p *parser) block() []Stmt {
	keep := len(p.scope.locals)
	body := p.statements()
	p.dropLocals(keep)
	return body
}

func (p *parser) statements() (all []Stmt) {
	p.enter()
	for isLast := false; !isLast && !p.atBlockEnd(); {
		isLast = p.at("return") || p.at("break")
		all = append(all, p.statement())
		p.accept(";")
		p.release(0)
	}
	p.leave()
	return all
}

func (p *parser) atBlockEnd() bool {
	return p.at("end") || p.at("else") || p.at("elseif") || p.at("until") || p.at(tokenEOF)
}

func (p *parser) statement() Stmt {
	line := p.line
	switch {
	case p.accept("local"):
		return p.declaration()
	case p.accept("function"):
		return p.definition(line)
	case p.accept("if"):
		return p.ifStatement(line)
	case p.accept("for"):
		return p.forLoop(line)
	case p.accept("while"):
		s := &Loop{Condition: p.expression()}
		p.expect("do")
		s.Body = p.loopBody(nil, "while", line)
		return s
	case p.accept("repeat"):
		return p.repeatLoop(line)
	case p.accept("do"):
		s := &Do{p.block()}
		p.expectClosing("end", "do", line)
		return s
	case p.accept("return"):
		return p.returnStatement()
	case p.accept("break"):
		if p.scope.loops == 0 {
			p.syntaxError("no loop to break")
		}
		return &Break{}
	}
	first := p.suffixedExpr()
	if call, ok := first.(*Call); ok && !call.InParens {
		return call
	}
	return p.assignment(first)
}

func (p *parser) declaration() Stmt {
	s := &Declare{IsRecursive: p.accept("function")}
	s.Locals = p.addLocal(nil, p.expect(tokenName).text)
	if s.IsRecursive {
		p.activateLocals(s.Locals)
		s.Values = []Expr{p.function(p.line, false)}
		return s
	}
	for p.accept(",") {
		s.Locals = p.addLocal(s.Locals, p.expect(tokenName).text)
	}
	if p.accept("=") {
		s.Values = p.list()
		p.reserve(1)
	}
	p.activateLocals(s.Locals)
	return s
}

func (p *parser) definition(line int) Stmt {
	var target Expr = p.variable()
	for p.at(".") {
		target = p.field(target)
	}
	isMethod := p.at(":")
	if isMethod {
		target = p.field(target)
	}
	return &Assign{[]Expr{target}, []Expr{p.function(line, isMethod)}, line}
}

func (p *parser) assignment(target Expr) Stmt {
	s := new(Assign)
	for {
		if !isVariable(target) {
			p.syntaxError("syntax error")
		}
		if index, ok := target.(*Index); ok {
			p.reserveUnlessLocal(index.Object)
			p.reserveOperand(index.Key)
		}
		if s.Targets = append(s.Targets, target); !p.accept(",") {
			break
		}
		target = p.suffixedExpr()
		p.checkLimit(p.scope, len(s.Targets), levelsMax-p.levels, "variables in assignment")
	}
	p.expect("=")
	s.Values = p.list()
	if missing := len(s.Targets) - len(s.Values); missing != 0 {
		p.reserve(1 + max(missing, 0))
	}
	s.Line = p.lastLine
	return s
}

func (p *parser) ifStatement(line int) Stmt {
	s := new(If)
	for more := true; more; more = p.accept("elseif") {
		s.Conditions = append(s.Conditions, p.expression())
		p.expect("then")
		s.Blocks = append(s.Blocks, p.block())
	}
	if p.accept("else") {
		s.Else = p.block()
	}
	p.expectClosing("end", "if", line)
	return s
}

// loopBody parses the statements after "do" and the closing "end", with the given loop variables in scope.
func (p *parser) loopBody(locals []*Variable, opening string, line int) []Stmt {
	keep := len(p.scope.locals)
	p.activateLocals(locals)
	p.scope.loops++
	body := p.statements()
	p.scope.loops--
	p.dropLocals(keep)
	p.expectClosing("end", opening, line)
	return body
}

// repeatLoop parses repeat ... until. The body's locals remain in scope in the condition.
func (p *parser) repeatLoop(line int) Stmt {
	keep := len(p.scope.locals)
	p.scope.loops++
	s := &Loop{Body: p.statements(), TestsLast: true}
	p.scope.loops--
	p.expectClosing("until", "repeat", line)
	s.Condition = p.expression()
	p.dropLocals(keep)
	return s
}

// loopState is the number of hidden locals of a for loop. They count against localsMax from the first loop variable, but occupy
// registers only once initialized.
const loopState = 3

func (p *parser) forLoop(line int) Stmt {
	first := p.expect(tokenName).text
	if !p.at("=") && !p.at(",") && !p.at("in") {
		p.syntaxError("'=' or 'in' expected")
	}
	p.scope.hidden += loopState
	s := &For{Locals: p.addLocal(nil, first), IsNumeric: p.accept("=")}
	for !s.IsNumeric && p.accept(",") {
		s.Locals = p.addLocal(s.Locals, p.expect(tokenName).text)
	}
	p.release(-loopState)
	if s.IsNumeric {
		s.Values = p.numericRange()
		p.expect("do")
		s.Line = p.lastLine
	} else {
		p.expect("in")
		s.Line = p.line
		s.Values = p.list()
		p.reserve(1 + loopState) // the last value, and a call of the iterator
		p.expect("do")
	}
	p.release(0)
	s.Body = p.loopBody(s.Locals, "for", line)
	p.scope.hidden -= loopState
	return s
}

// numericRange parses the start, limit and optional step of a numeric for loop.
func (p *parser) numericRange() []Expr {
	values := []Expr{p.expression()}
	p.reserve(1)
	p.expect(",")
	values = append(values, p.expression())
	if p.reserve(1); p.accept(",") {
		values = append(values, p.expression())
	}
	return values
}

func (p *parser) returnStatement() Stmt {
	if p.atBlockEnd() || p.at(";") {
		return &Return{}
	}
	s := &Return{p.list()}
	p.reserve(1)
	return s
}

// function parses a parameter list and body. line is the definition line reported in errors.
func (p *parser) function(line int, isMethod bool) *Function {
	f := new(Function)
	s := &scope{Function: f, outer: p.scope, depth: p.scope.depth + 1, line: line}
	p.scope = s
	p.expect("(")
	if isMethod {
		f.Params = p.addLocal(nil, "self")
	}
	for more := !p.at(")"); more; more = !f.IsVararg && p.accept(",") {
		if f.IsVararg = p.accept("..."); f.IsVararg {
			f.Params = p.addLocal(f.Params, "arg")
		} else if p.at(tokenName) {
			f.Params = p.addLocal(f.Params, p.next().text)
		} else {
			p.syntaxError("<name> or '...' expected")
		}
	}
	p.activateLocals(f.Params)
	p.expect(")")
	f.Body = p.statements()
	p.expectClosing("end", "function", line)
	if last := len(f.Params) - 1; f.IsVararg {
		f.Params, f.Arg = f.Params[:last], f.Params[last]
		f.FillsArg = f.Arg.isReferenced && !s.usesVararg
	}
	p.dropLocals(0)
	p.scope = s.outer
	return f
}
