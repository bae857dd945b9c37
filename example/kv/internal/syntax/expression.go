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
	held, operator := p.scope.held, p.next().kind
	p.readNow(left)
	var right Expr
	binds := precedence(operator)
	switch binds {
	case disjunction, conjunction: // the left value is only tested
		p.holdOperand(left)
		p.release(held)
		right = p.operation(binds + 1)
	case concatenation:
		p.hold(1)
		right = p.operation(binds)
		p.hold(1)
	default:
		p.holdOperand(left)
		right = p.operation(min(binds+1, power)) // ^ is right-associative, like ..
		p.holdOperand(right)
	}
	p.release(held)
	e := &Binary{p.node(), operator, left, right}
	e.isNumeric = binds >= sum && left.Info().isNumeric && right.Info().isNumeric
	return e
}

func (p *parser) unary() Expr {
	held, operator := p.scope.held, p.next().kind
	operand := p.operation(prefix)
	e := &Unary{Node{Line: p.lastLine, isNumeric: operator == "-" && operand.Info().isNumeric}, operator, operand}
	switch {
	case operator == "not":
		p.holdOperand(operand)
	case !e.isNumeric:
		p.holdObject(operand)
	}
	p.release(held)
	return e
}

func (p *parser) operand() Expr {
	switch kind := p.token.kind; kind {
	case "-", "not", "#":
		return p.unary()
	case "nil", aNumber, aString:
		return &Constant{Node{isNumeric: kind == aNumber}, p.next().value}
	case "true", "false":
		return &Constant{Value: p.next().kind == "true"}
	case "...":
		if p.scope.usesDots = true; !p.scope.IsVararg {
			p.refuse("cannot use '...' outside a vararg function")
		}
		p.next()
		return &Dots{}
	case "{":
		return p.table()
	case "function":
		p.next()
		return p.function(p.line, false)
	}
	return p.chain()
}

// isVariable reports whether an expression can be assigned to.
func isVariable(e Expr) bool {
	switch e.(type) {
	case *Name, *Index:
		return !e.Info().InParens
	}
	return false
}

func isDots(e Expr) bool {
	_, ok := e.(*Dots)
	return ok && !e.Info().InParens
}

// readNow sets a variable's line to the previous token's line. Lua defers loading a variable until its use is known, so a failed
// load reports the line of the following operator, comma or bracket.
func (p *parser) readNow(e Expr) {
	if isVariable(e) {
		e.Info().Line = p.lastLine
	}
}

// list parses comma-separated expressions, and reserves a register for all but the last.
func (p *parser) list() []Expr {
	all := []Expr{p.expression()}
	for p.accept(",") {
		p.readNow(all[len(all)-1])
		p.hold(1)
		all = append(all, p.expression())
	}
	return all
}

// chain parses a name or parenthesized expression, followed by any indexes and calls.
func (p *parser) chain() Expr {
	e := p.chainStart()
	for {
		switch p.token.kind {
		case ".":
			e = p.field(e)
		case "[":
			e = p.index(e)
		case ":", "(", "{", aString:
			e = p.call(e)
		default:
			return e
		}
	}
}

func (p *parser) chainStart() Expr {
	if p.at(aName) {
		return p.variable()
	}
	line := p.line
	if !p.accept("(") {
		p.refuse("unexpected symbol")
	}
	e := p.expression()
	p.expectClosing(")", "(", line)
	p.readNow(e)
	e.Info().InParens = true
	return e
}

// field parses ".name" or ":name".
func (p *parser) field(object Expr) Expr {
	held := p.scope.held
	p.holdObject(object)
	p.next()
	key := &Constant{Value: p.expect(aName).text}
	p.release(held)
	return &Index{p.node(), object, key}
}

func (p *parser) index(object Expr) Expr {
	held := p.scope.held
	p.holdObject(object)
	p.next()
	key := p.expression()
	p.expect("]")
	p.holdOperand(key)
	p.release(held)
	return &Index{p.node(), object, key}
}

func (p *parser) call(callee Expr) Expr {
	held, e := p.scope.held, &Call{Callee: callee}
	if p.accept(":") {
		e.Method = p.expect(aName).text
		e.MethodLine = p.lastLine
		p.readNow(callee)
		p.hold(1)
	}
	p.hold(1)
	e.Line = p.line
	if e.Args = p.arguments(); len(e.Args) > 0 {
		p.readNow(e.Args[len(e.Args)-1])
		p.hold(1)
	}
	p.release(held)
	return e
}

func (p *parser) arguments() (args []Expr) {
	switch {
	case p.at("{") || p.at(aString):
		return []Expr{p.operand()}
	case !p.at("("):
		p.refuse("function arguments expected")
	case p.line != p.lastLine:
		p.refuse("ambiguous syntax (function call x new statement)")
	}
	line := p.line
	if p.next(); !p.at(")") {
		args = p.list()
		if isDots(args[len(args)-1]) { // varargs take their register before the closing parenthesis, other values after it
			p.hold(1)
			p.release(p.scope.held - 1)
		}
	}
	p.expectClosing(")", "(", line)
	return args
}

// itemsHeld is the number of constructor items that Lua keeps in registers before storing them.
const itemsHeld = 50

func (p *parser) table() Expr {
	held, line, e := p.scope.held, p.line, new(Table)
	p.hold(1)
	p.next()
	for items, more := 0, !p.accept("}"); more; {
		if p.at("[") || p.at(aName) && p.peek().kind == "=" {
			e.Fields = append(e.Fields, p.keyedField())
			more = p.separator(line)
			continue
		}
		item := p.expression()
		e.Fields = append(e.Fields, Field{Value: item})
		more = p.separator(line)
		p.readNow(item)
		p.hold(1)
		if items++; items%itemsHeld == 0 {
			p.release(held + 1)
		}
	}
	p.release(held)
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
	held := p.scope.held
	if p.accept("[") {
		f.Key = p.expression()
		p.expect("]")
	} else {
		f.Key = &Constant{Value: p.next().text}
	}
	p.expect("=")
	p.holdOperand(f.Key)
	f.Value = p.expression()
	p.holdOperand(f.Value)
	p.release(held)
	f.Line = p.lastLine
	return f
}
