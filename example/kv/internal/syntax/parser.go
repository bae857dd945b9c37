// Package syntax reads Lua 5.1 as Redis 7.0 does. It refuses the same texts, with the same message and line, and builds a tree in
// which every name is resolved and every operation has the line that Redis reports if it fails.
//
// Redis finds mistakes in one pass, and a message quotes the token that it has reached. So the order in which the parser takes tokens
// and checks limits is visible to clients. Time and memory are linear in the text, and the depth of recursion is bounded.
package syntax

import (
	"errors"
	"fmt"
)

// The limits of Lua. Like the bounds of package script, they decide which commands of the log succeed.
const (
	levelsMax   = 200 // blocks and expressions within each other
	localsMax   = 200
	upvaluesMax = 60
	heldMax     = 249 // see hold
)

// Error is a mistake in a text.
type Error struct {
	Line    int
	Message string
}

func (e *Error) Error() string { return fmt.Sprintf("%d: %s", e.Line, e.Message) }

// ErrTooLong is the error for a text with too many tokens.
var ErrTooLong = errors.New("too many tokens")

type parser struct {
	lexer
	token      token // the next one to take
	ahead      token // the one after it, if peek has read it
	lastLine   int   // that the lexer had reached when the previous token was taken
	tokensLeft int
	levels     int
	scope      *scope
	visible    map[string]*Variable
}

// Parse returns the function that a text is the body of, and the number of tokens that it has taken, also if it fails. A numeral
// that is slow to convert counts as many. The error is an [*Error] or [ErrTooLong].
//
// Lua counts the calls of library functions that are under way against its limit on nesting; levels is their number. That limit does
// not bound the depth of the tree along left operands, as in a+b+c or a.b.c.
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
	if !p.at(theEnd) {
		p.refuse("'" + theEnd + "' expected")
	}
	return p.scope.Function, tokens, nil
}

// refuse ends the parsing with a message about the next token.
func (p *parser) refuse(message string) { p.fail(message + p.token.near()) }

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
		p.refuse("'" + kind + "' expected")
	}
	return p.next()
}

// expectClosing takes the token that ends what was opened in the given line.
func (p *parser) expectClosing(kind, opening string, line int) {
	if !p.at(kind) && line != p.line {
		p.refuse(fmt.Sprintf("'%s' expected (to close '%s' at line %d)", kind, opening, line))
	}
	p.expect(kind)
}

// enter and leave surround all recursion.
func (p *parser) enter() {
	if p.levels++; p.levels > levelsMax {
		p.fail("chunk has too many syntax levels")
	}
}

func (p *parser) leave() { p.levels-- }

// node returns the Node of an expression that ends with the previous token.
func (p *parser) node() Node { return Node{Line: p.lastLine} }
