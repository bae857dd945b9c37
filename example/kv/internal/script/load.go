package script

import (
	"strings"

	lua "github.com/yuin/gopher-lua"
)

func (m *machine) load(a arguments) []value {
	if a.at(0).Type() != lua.LTFunction {
		a.failType(0, "function")
	}
	var source string
	if e := m.try(func() { source = m.readPieces(a.at(0)) }); m.abortErr != nil {
		m.abort(m.abortErr)
	} else if e != nil {
		return results(lua.LNil, e.value)
	}
	return m.loadText(source, a.textOr(1, "=(load)"))
}

// readPieces calls a function until it returns nil or an empty string. C Lua calls it at least twice.
func (m *machine) readPieces(reader value) string {
	var source strings.Builder
	for isFirst := true; ; isFirst = false {
		v := nth(m.call(reader, nil), 0)
		piece, ok := m.text(v)
		if !ok && v != lua.LNil {
			m.failInNative("reader function must return a string")
		}
		if piece == "" && !isFirst {
			return source.String()
		}
		m.spendText(2 * len(piece))
		source.WriteString(piece)
	}
}

func (m *machine) loadText(text, name string) []value {
	size := 64 + min(len(text), sourceBytesMax) // includes a fixed cost per call
	m.Spend(size*sourceSteps+len(name)/bytesPerStep, size*sourceBytes)
	p, tokens, err := compile(text, chunkNamed(cutAtNUL(name)), m.outerNatives+m.natives)
	m.step(max(tokens-size, 0) * sourceSteps) // some numerals count as more tokens than they have bytes
	if err != nil {
		return results(lua.LNil, lua.LString(err.Error()))
	}
	return results(m.expose(&function{prototype: p, globals: m.globals}))
}

// Maximum lengths of a chunk name in runtime and syntax errors.
const (
	runNameMax    = 59
	syntaxNameMax = 79
)

func chunkNamed(name string) *chunk { return &chunk{shorten(name, runNameMax), name} }

// shorten abbreviates a chunk name as C Lua does: "=name" keeps its start, "@file" its end, and any other name its first line.
func shorten(name string, limit int) string {
	if rest, ok := strings.CutPrefix(name, "="); ok {
		return rest[:min(len(rest), limit)]
	}
	if file, ok := strings.CutPrefix(name, "@"); ok {
		if excess := len(file) - (limit - 7); excess > 0 {
			return "..." + file[excess:]
		}
		return file
	}
	short := name[:min(len(name), limit-16)]
	if end := strings.IndexAny(short, "\r\n"); end >= 0 {
		short = short[:end]
	}
	if len(short) < len(name) {
		short += "..."
	}
	return `[string "` + short + `"]`
}

// closureOf resolves the first argument of getfenv or setfenv, a function or stack level, to a closure. It returns nil for a Go
// function.
func (m *machine) closureOf(a arguments, level int) *function {
	if fn := unwrapFunction(a.at(0)); fn != nil && fn.prototype != nil {
		return fn
	}
	if a.at(0).Type() == lua.LTFunction {
		return nil
	}
	if level = a.integerOr(0, level); level < 0 {
		m.failArgument(1, "level must be non-negative")
	} else if level >= len(m.calls) {
		m.failArgument(1, "invalid level")
	}
	m.step(level)
	if f := m.frameAt(level); f != nil {
		return f.function
	}
	return nil
}

func (m *machine) getEnvironment(a arguments) []value {
	if fn := m.closureOf(a, 1); fn != nil {
		return results(fn.globals)
	}
	return results(m.globals)
}

func (m *machine) setEnvironment(a arguments) []value {
	globals, fn := a.table(1), m.closureOf(a, 0)
	if fn == nil {
		m.failInNative("'setfenv' cannot change environment of given object")
	}
	fn.globals = globals
	return results(fn.value)
}
