package syntax

// Operator precedence levels, lowest first.
const (
	noOperator = iota
	disjunction
	conjunction
	comparison
	concatenation
	sum
	product
	prefix
	power
)

func precedence(operator string) int {
	switch operator {
	case "or":
		return disjunction
	case "and":
		return conjunction
	case "==", "~=", "<", "<=", ">", ">=":
		return comparison
	case "..":
		return concatenation
	case "+", "-":
		return sum
	case "*", "/", "%":
		return product
	case "^":
		return power
	}
	return noOperator
}

func (p *parser) expression() Expr { return p.operation(disjunction) }

// operation parses an expression whose operators have precedence least or higher.
func (p *parser) operation(least int) Expr {
	p.enter()
	e := p.operand()
	for precedence(p.token.kind) >= least {
		e = p.binary(e)
	}
	p.leave()
	return e
}

func (p *parser) binary(left Expr) Expr {
	temps, operator := p.scope.temps, p.next().kind
	p.markLoad(left)
	var right Expr
	prec := precedence(operator)
	switch prec {
	case disjunction, conjunction: // the left value is only tested
		p.reserveOperand(left)
		p.release(temps)
		right = p.operation(prec + 1)
	case concatenation:
		p.reserve(1)
		right = p.operation(prec)
		p.reserve(1)
	default:
		p.reserveOperand(left)
		right = p.operation(min(prec+1, power)) // ^ is right-associative, like ..
		p.reserveOperand(right)
	}
	p.release(temps)
	e := &Binary{p.node(), operator, left, right}
	e.isNumeric = prec >= sum && left.Info().isNumeric && right.Info().isNumeric
	return e
}

func (p *parser) unary() Expr {
	temps, operator := p.scope.temps, p.next().kind
	operand := p.operation(prefix)
	e := &Unary{Node{Line: p.lastLine, isNumeric: operator == "-" && operand.Info().isNumeric}, operator, operand}
	switch {
	case operator == "not":
		p.reserveOperand(operand)
	case !e.isNumeric:
		p.reserveUnlessLocal(operand)
	}
	p.release(temps)
	return e
}

func (p *parser) operand() Expr {
	switch kind := p.token.kind; kind {
	case "-", "not", "#":
		return p.unary()
	case "nil", tokenNumber, tokenString:
		return &Constant{Node{isNumeric: kind == tokenNumber}, p.next().value}
	case "true", "false":
		return &Constant{Value: p.next().kind == "true"}
	case "...":
		if p.scope.usesVararg = true; !p.scope.IsVararg {
			p.syntaxError("cannot use '...' outside a vararg function")
		}
		p.next()
		return &Vararg{}
	case "{":
		return p.table()
	case "function":
		p.next()
		return p.function(p.line, false)
	}
	return p.suffixedExpr()
}

// isVariable reports whether an expression can be assigned to.
func isVariable(e Expr) bool {
	switch e.(type) {
	case *Name, *Index:
		return !e.Info().InParens
	}
	return false
}

func isVararg(e Expr) bool {
	_, ok := e.(*Vararg)
	return ok && !e.Info().InParens
}

// markLoad sets a variable's line to the previous token's line. Lua defers loading a variable until its use is known, so a failed
// load reports the line of the following operator, comma or bracket.
func (p *parser) markLoad(e Expr) {
	if isVariable(e) {
		e.Info().Line = p.lastLine
	}
}

// list parses comma-separated expressions, and reserves a register for all but the last.
func (p *parser) list() []Expr {
	all := []Expr{p.expression()}
	for p.accept(",") {
		p.markLoad(all[len(all)-1])
		p.reserve(1)
		all = append(all, p.expression())
	}
	return all
}

// suffixedExpr parses a name or parenthesized expression, followed by any indexes and calls.
func (p *parser) suffixedExpr() Expr {
	e := p.primaryExpr()
	for {
		switch p.token.kind {
		case ".":
			e = p.field(e)
		case "[":
			e = p.index(e)
		case ":", "(", "{", tokenString:
			e = p.call(e)
		default:
			return e
		}
	}
}

func (p *parser) primaryExpr() Expr {
	if p.at(tokenName) {
		return p.variable()
	}
	line := p.line
	if !p.accept("(") {
		p.syntaxError("unexpected symbol")
	}
	e := p.expression()
	p.expectClosing(")", "(", line)
	p.markLoad(e)
	e.Info().InParens = true
	return e
}

// field parses ".name" or ":name".
func (p *parser) field(object Expr) Expr {
	temps := p.scope.temps
	p.reserveUnlessLocal(object)
	p.next()
	key := &Constant{Value: p.expect(tokenName).text}
	p.release(temps)
	return &Index{p.node(), object, key}
}

func (p *parser) index(object Expr) Expr {
	temps := p.scope.temps
	p.reserveUnlessLocal(object)
	p.next()
	key := p.expression()
	p.expect("]")
	p.reserveOperand(key)
	p.release(temps)
	return &Index{p.node(), object, key}
}

func (p *parser) call(callee Expr) Expr {
	temps, e := p.scope.temps, &Call{Callee: callee}
	if p.accept(":") {
		e.Method = p.expect(tokenName).text
		e.MethodLine = p.lastLine
		p.markLoad(callee)
		p.reserve(1)
	}
	p.reserve(1)
	e.Line = p.line
	if e.Args = p.arguments(); len(e.Args) > 0 {
		p.markLoad(e.Args[len(e.Args)-1])
		p.reserve(1)
	}
	p.release(temps)
	return e
}

func (p *parser) arguments() (args []Expr) {
	switch {
	case p.at("{") || p.at(tokenString):
		return []Expr{p.operand()}
	case !p.at("("):
		p.syntaxError("function arguments expected")
	case p.line != p.lastLine:
		p.syntaxError("ambiguous syntax (function call x new statement)")
	}
	line := p.line
	if p.next(); !p.at(")") {
		args = p.list()
		if isVararg(args[len(args)-1]) { // varargs take their register before the closing parenthesis, other values after it
			p.reserve(1)
			p.release(p.scope.temps - 1)
		}
	}
	p.expectClosing(")", "(", line)
	return args
}

// itemsPerFlush is the number of constructor items that Lua keeps in registers before storing them.
const itemsPerFlush = 50

func (p *parser) table() Expr {
	temps, line, e := p.scope.temps, p.line, new(Table)
	p.reserve(1)
	p.next()
	for items, more := 0, !p.accept("}"); more; {
		if p.at("[") || p.at(tokenName) && p.peek().kind == "=" {
			e.Fields = append(e.Fields, p.keyedField())
			more = p.separator(line)
			continue
		}
		item := p.expression()
		e.Fields = append(e.Fields, Field{Value: item})
		more = p.separator(line)
		p.markLoad(item)
		p.reserve(1)
		if items++; items%itemsPerFlush == 0 {
			p.release(temps + 1)
		}
	}
	p.release(temps)
	return e
}

// separator consumes the separator or closing brace after a field, and reports whether another field follows. line is where the
// table opened.
func (p *parser) separator(line int) bool {
	if (p.accept(",") || p.accept(";")) && !p.at("}") {
		return true
	}
	p.expectClosing("}", "{", line)
	return false
}

func (p *parser) keyedField() (f Field) {
	temps := p.scope.temps
	if p.accept("[") {
		f.Key = p.expression()
		p.expect("]")
	} else {
		f.Key = &Constant{Value: p.next().text}
	}
	p.expect("=")
	p.reserveOperand(f.Key)
	f.Value = p.expression()
	p.reserveOperand(f.Value)
	p.release(temps)
	f.Line = p.lastLine
	return f
}
