package script

import (
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// load compiles the pieces that a function returns.
func (m *machine) load(a arguments) []value {
	if a.at(0).Type() != lua.LTFunction {
		a.failType(0, "function")
	}
	var source strings.Builder
	for {
		values, e := m.protect(a.at(0), nil)
		if e != nil {
			return results(lua.LNil, e.value)
		}
		piece, ok := m.text(nth(values, 0))
		if !ok && nth(values, 0) != lua.LNil {
			return results(lua.LNil, lua.LString("reader function must return a string"))
		}
		if piece == "" {
			return m.loadText(source.String(), a.textOr(1, "=(load)"))
		}
		m.spendText(2 * len(piece))
		source.WriteString(piece)
	}
}

func (m *machine) loadText(text, name string) []value {
	size := 64 + min(len(text), sourceBytesMax) // the parser begins with buffers of some kilobytes
	m.Spend(size*sourceSteps+len(name)/bytesPerStep, size*sourceBytes)
	p, _, err := compile(text, chunkNamed(cText(name)))
	if err != nil {
		return results(lua.LNil, lua.LString(err.Error()))
	}
	return results(m.expose(&function{prototype: p, globals: m.globals}))
}

// chunkNamed shortens a name as C Lua does.
func chunkNamed(name string) *chunk {
	const nameMax, textMax = 59, 43
	if strings.HasPrefix(name, "=") || strings.HasPrefix(name, "@") {
		return &chunk{name[1:min(len(name), 1+nameMax)], name}
	}
	short := name[:min(len(name), textMax)]
	if end := strings.IndexAny(short, "\r\n"); end >= 0 {
		short = short[:end]
	}
	if len(short) < len(name) {
		short += "..."
	}
	return &chunk{`[string "` + short + `"]`, name}
}

// closureOf returns the closure that the first argument of getfenv or setfenv stands for, or nil if that is a Go function.
func (m *machine) closureOf(a arguments, level int) *function {
	if fn := own(a.at(0)); fn != nil && fn.prototype != nil {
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
