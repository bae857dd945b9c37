package syntax

import (
	"fmt"
	"strings"

	"github.com/connectraft/connect/example/kv/internal/lualib"
)

// Token kinds, spelled as in error messages. The kind of a keyword or symbol is its own text.
const (
	tokenName   = "<name>"
	tokenNumber = "<number>"
	tokenString = "<string>"
	tokenEOF    = "<eof>"
)

const (
	digits    = "0123456789"
	wordBytes = digits + "_abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"
	lineEnds  = "\r\n"
)

type token struct {
	kind  string
	text  string // as quoted in errors: a string keeps its delimiters, but its escapes are decoded
	value any    // set for numbers and strings
}

// weight returns the token's cost against the token limit. A numeral with a three-digit exponent can take as long to convert as
// fifty tokens take to compile.
func (t token) weight() int {
	if t.kind != tokenNumber || strings.ContainsAny(t.text, "xX") {
		return 1
	}
	if at := strings.LastIndexAny(t.text, "eE+-"); at >= 0 && len(t.text[at+1:]) >= 3 {
		return 50
	}
	return 1
}

// near returns the "near ..." suffix of an error message.
func (t token) near() string {
	text, _, _ := strings.Cut(t.text, "\x00")
	switch {
	case text == "":
		return ""
	case text[0] < ' ' || text[0] == 0x7f:
		text = fmt.Sprintf("char(%d)", text[0])
	}
	return " near '" + text + "'"
}

type lexer struct {
	rest string
	line int // line on which rest starts
}

// fail aborts parsing with a panic that Parse recovers.
func (l *lexer) fail(message string) { panic(&Error{l.line, message}) }

func (l *lexer) failNear(message, text string) { l.fail(message + token{text: text}.near()) }

func (l *lexer) scan() token {
	l.skipSpace()
	switch {
	case l.rest == "":
		return token{kind: tokenEOF, text: tokenEOF}
	case l.has(0, digits) || l.has(0, ".") && l.has(1, digits):
		return l.number()
	case l.has(0, wordBytes):
		return l.word()
	case l.has(0, `"'`):
		return l.quoted()
	case l.has(0, "[") && l.has(1, "[="):
		return l.longString()
	}
	return l.symbol()
}

// has reports whether rest[at] exists and is in set.
func (l *lexer) has(at int, set string) bool {
	return at < len(l.rest) && strings.IndexByte(set, l.rest[at]) >= 0
}

// span returns the end offset of the run of bytes in set that starts at offset at.
func (l *lexer) span(at int, set string) int {
	for l.has(at, set) {
		at++
	}
	return at
}

func (l *lexer) take(size int) (text string) {
	text, l.rest = l.rest[:size], l.rest[size:]
	return text
}

// takeLineEnd consumes \n, \r, \r\n or \n\r, and reports whether it found one.
func (l *lexer) takeLineEnd() bool {
	if !l.has(0, lineEnds) {
		return false
	}
	if first := l.take(1); l.has(0, lineEnds) && l.rest[0] != first[0] {
		l.take(1)
	}
	l.line++
	return true
}

// skipSpace skips white space and comments.
func (l *lexer) skipSpace() {
	for {
		if l.take(l.span(0, " \t\v\f")); l.takeLineEnd() {
			continue
		}
		if !strings.HasPrefix(l.rest, "--") {
			return
		}
		if l.take(2); l.has(0, "[") && l.has(l.span(1, "="), "[") {
			l.bracketed("comment")
		} else if end := strings.IndexAny(l.rest, lineEnds); end >= 0 {
			l.take(end)
		} else {
			l.rest = ""
		}
	}
}

func (l *lexer) word() token {
	text := strings.Clone(l.take(l.span(0, wordBytes))) // the tree must not keep the source in memory
	switch text {
	case "and", "break", "do", "else", "elseif", "end", "false", "for", "function", "if", "in",
		"local", "nil", "not", "or", "repeat", "return", "then", "true", "until", "while":
		return token{kind: text, text: text}
	}
	return token{kind: tokenName, text: text}
}

// number scans greedily, so that 3x is one malformed number rather than two tokens. Redis accepts a NUL byte as the exponent marker
// or sign, and then ignores the rest of the token.
func (l *lexer) number() token {
	size := l.span(0, digits+".")
	if l.has(size, "eE\x00") {
		if size++; l.has(size, "+-\x00") {
			size++
		}
	}
	text := l.take(l.span(size, wordBytes))
	n, ok := lualib.ParseNumber(text)
	if !ok {
		l.failNear("malformed number", text)
	}
	return token{tokenNumber, text, n}
}

// symbol scans an operator or any other single byte. After a dot, Redis treats a NUL byte as another dot.
func (l *lexer) symbol() token {
	size := 1
	if l.has(0, "=~<>") && l.has(1, "=") {
		size = 2
	}
	for l.has(0, ".") && size < 3 && l.has(size, ".\x00") {
		size++
	}
	text := strings.Clone(l.take(size))
	if text[0] == '.' {
		text = "..."[:size]
	}
	return token{kind: text, text: text}
}

func (l *lexer) quoted() token {
	text := []byte(l.take(1))
	for isClosed := false; !isClosed; {
		switch {
		case l.rest == "":
			l.failNear("unfinished string", tokenEOF)
		case l.has(0, lineEnds):
			l.failNear("unfinished string", string(text))
		case l.rest[0] == '\\':
			l.take(1)
			text = l.appendEscape(text)
		default:
			isClosed = l.rest[0] == text[0]
			text = append(text, l.take(1)...)
		}
	}
	literal := string(text)
	return token{tokenString, literal, literal[1 : len(literal)-1]}
}

// appendEscape decodes the escape sequence after a backslash and appends it to text.
func (l *lexer) appendEscape(text []byte) []byte {
	const letters, controls = "abfnrtv", "\a\b\f\n\r\t\v"
	switch {
	case l.rest == "":
		return text
	case l.takeLineEnd():
		return append(text, '\n')
	case l.has(0, letters):
		return append(text, controls[strings.Index(letters, l.take(1))])
	case !l.has(0, digits):
		return append(text, l.take(1)...)
	}
	code := 0
	for i := 0; i < 3 && l.has(0, digits); i++ {
		code = 10*code + int(l.take(1)[0]-'0')
	}
	if code > 255 {
		l.failNear("escape sequence too large", string(text))
	}
	return append(text, byte(code))
}

func (l *lexer) longString() token {
	size := l.span(1, "=")
	if !l.has(size, "[") {
		l.failNear("invalid long string delimiter", l.rest[:size])
	}
	literal := l.bracketed("string")
	return token{tokenString, literal, literal[size+1 : len(literal)-size-1]}
}

// bracketed scans a long string or comment and returns it with its brackets. Line endings are normalized to \n, and a leading one
// is dropped. Stock Lua 5.1 rejects [[ within [[...]]; Debian's Redis 7.0.15 treats it as text.
func (l *lexer) bracketed(what string) string {
	opening := l.take(l.span(1, "=") + 1)
	text := []byte(opening)
	l.takeLineEnd()
	for {
		switch {
		case l.rest == "":
			l.failNear("unfinished long "+what, tokenEOF)
		case l.rest[0] == ']':
			size := l.span(1, "=")
			if size+1 == len(opening) && l.has(size, "]") {
				return string(text) + l.take(size+1)
			}
			text = append(text, l.take(size)...)
		case l.takeLineEnd():
			text = append(text, '\n')
		default:
			text = append(text, l.take(1)...)
		}
	}
}
