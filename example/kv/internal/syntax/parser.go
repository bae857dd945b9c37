// Package syntax parses Lua 5.1 as Redis 7.0 does, rejecting the same input with the same message and line number. In the resulting
// tree, every name is resolved and every operation carries the line that Redis reports if it fails.
//
// Redis compiles in one pass and its errors quote the current token, so the order in which the parser consumes tokens and checks
// limits is visible to clients. Time and memory are linear in the input, and recursion depth is bounded.
package syntax

import (
	"errors"
	"fmt"
)

// Lua's compile-time limits. Like the limits in package script, they determine which logged commands succeed.
const (
	levelsMax    = 200 // nesting depth of blocks and expressions
	localsMax    = 200
	upvaluesMax  = 60
	registersMax = 249 // see reserve
)

// Error is a syntax error.
type Error struct {
	Line    int
	Message string
}

func (e *Error) Error() string { return fmt.Sprintf("%d: %s", e.Line, e.Message) }

// ErrTooLong is returned if the source has too many tokens.
var ErrTooLong = errors.New("too many tokens")

type parser struct {
	lexer
	token      token // next token to consume
	ahead      token // lookahead token, if peek has scanned it
	lastLine   int   // the lexer's line when the previous token was consumed
	tokensLeft int
	levels     int
	scope      *scope
	visible    map[string]*Variable
}

// Parse parses text as a function body. It returns the number of tokens consumed even on error; a numeral that is slow to convert
// counts as several. The error is an [*Error] or [ErrTooLong].
//
// levels is the number of active library calls, which Lua counts against its nesting limit. That limit does not bound the depth of
// the tree along left operands, as in a+b+c or a.b.c.
func Parse(text string, tokensMax, levels int) (main *Function, tokens int, err error) {
	p := &parser{lexer: lexer{text, 1}, tokensLeft: tokensMax, levels: levels, visible: map[string]*Variable{}}
	defer func() {
		tokens = tokensMax - p.tokensLeft
		r := recover()
		if e, ok := r.(*Error); ok {
			err = e
		} else if r == ErrTooLong {
			err = ErrTooLong
		} else if r != nil {
			panic(r)
		}
	}()
	p.scope = &scope{Function: &Function{IsVararg: true}}
	p.token = p.scan()
	p.scope.Body = p.block()
	if !p.at(tokenEOF) {
		p.syntaxError("'" + tokenEOF + "' expected")
	}
	return p.scope.Function, tokens, nil
}

// syntaxError aborts parsing with an error that quotes the next token.
func (p *parser) syntaxError(message string) { p.fail(message + p.token.near()) }

func (p *parser) at(kind string) bool { return p.token.kind == kind }

func (p *parser) next() token {
	if p.tokensLeft -= p.token.weight(); p.tokensLeft < 0 {
		panic(ErrTooLong)
	}
	taken := p.token
	p.lastLine = p.line
	p.token, p.ahead = p.peek(), token{}
	return taken
}

func (p *parser) peek() token {
	if p.ahead.kind == "" {
		p.ahead = p.scan()
	}
	return p.ahead
}

func (p *parser) accept(kind string) bool {
	if !p.at(kind) {
		return false
	}
	p.next()
	return true
}

func (p *parser) expect(kind string) token {
	if !p.at(kind) {
		p.syntaxError("'" + kind + "' expected")
	}
	return p.next()
}

// expectClosing consumes the token that closes a construct opened on the given line.
func (p *parser) expectClosing(kind, opening string, line int) {
	if !p.at(kind) && line != p.line {
		p.syntaxError(fmt.Sprintf("'%s' expected (to close '%s' at line %d)", kind, opening, line))
	}
	p.expect(kind)
}

// enter and leave must wrap every recursive call, to enforce levelsMax.
func (p *parser) enter() {
	if p.levels++; p.levels > levelsMax {
		p.fail("chunk has too many syntax levels")
	}
}

func (p *parser) leave() { p.levels-- }

// node returns the Node of an expression that ends with the previous token.
func (p *parser) node() Node { return Node{Line: p.lastLine} }
