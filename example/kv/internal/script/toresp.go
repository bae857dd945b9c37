package script

import (
	"errors"
	"fmt"
	"strings"

	lua "github.com/yuin/gopher-lua"

	"github.com/connectraft/connect/example/kv/internal/lualib"
	"github.com/connectraft/connect/server"
)

// toResponse converts a script's return value to a RESP value. A table may be cyclic or reference a large string many times, so the
// response has its own size and depth limits.
func (m *machine) toResponse(v value, depth int) any {
	m.spendResponse(responseItemBytes)
	switch v := v.(type) {
	case lua.LString:
		return m.responseText(v)
	case lua.LNumber:
		return lualib.Truncate(float64(v))
	case lua.LBool:
		if m.isRESP3 {
			return bool(v)
		} else if v {
			return 1
		}
	case *lualib.Table:
		if depth == responseDepthMax {
			return errors.New("reached lua stack limit")
		}
		if response, ok := m.toSpecial(v, depth+1); ok {
			return response
		}
		items := []any{}
		for item := v.RawGetInt(1); item != lua.LNil; item = v.RawGetInt(len(items) + 1) {
			items = append(items, m.toResponse(item, depth+1))
		}
		return items
	}
	return nil
}

func (m *machine) spendResponse(bytes int) {
	if m.responseBytes += bytes; m.responseBytes > responseBytesMax {
		m.abort(errResponseSize)
	}
}

func (m *machine) responseText(text lua.LString) string {
	m.spendResponse(len(text))
	return string(text)
}

// toSpecial converts a table that represents a non-array RESP type, such as {err=...} or {map=...}.
func (m *machine) toSpecial(t *lualib.Table, depth int) (response any, ok bool) {
	m.step(tableSteps)
	if text, ok := t.RawGetString("err").(lua.LString); ok {
		return exactError(cutAtNUL(m.responseText(text))), true
	}
	if text, ok := t.RawGetString("ok").(lua.LString); ok {
		return server.Simple(cutAtNUL(m.responseText(text))), true
	}
	if n, ok := t.RawGetString("double").(lua.LNumber); ok {
		m.Spend(numberSteps, 0)
		return server.Double(m.responseText(lua.LString(FormatDouble(float64(n))))), true
	}
	if text, ok := t.RawGetString("big_number").(lua.LString); ok {
		return server.BigNumber(strings.ReplaceAll(strings.ReplaceAll(m.responseText(text), "\r", " "), "\n", " ")), true
	}
	if parts, ok := t.RawGetString("verbatim_string").(*lualib.Table); ok {
		format, hasFormat := parts.RawGetString("format").(lua.LString)
		if text, ok := parts.RawGetString("string").(lua.LString); ok && hasFormat {
			return server.Formatted{Format: string(format), Text: m.responseText(text)}, true
		}
	}
	if entries, ok := t.RawGetString("map").(*lualib.Table); ok {
		response := server.Map{}
		for key, v := m.next(entries, lua.LNil); key != lua.LNil; key, v = m.next(entries, key) {
			response = append(response, m.toResponse(key, depth), m.toResponse(v, depth))
		}
		return response, true
	}
	if members, ok := t.RawGetString("set").(*lualib.Table); ok {
		response := server.Set{}
		for key, _ := m.next(members, lua.LNil); key != lua.LNil; key, _ = m.next(members, key) {
			response = append(response, m.toResponse(key, depth))
		}
		return response, true
	}
	return nil, false
}

func exactError(text string) error { return server.ExactError(strings.TrimRight(text, "\r\n")) }

// errorText formats a raised Lua value as a message that starts with an error code.
func (m *machine) errorText(v value) string {
	t, isTable := v.(*lualib.Table)
	if !isTable {
		text, _ := m.text(m.toString(v))
		return "ERR " + cutAtNUL(m.responseText(lua.LString(text)))
	}
	if text, ok := m.text(t.RawGetString("err")); ok {
		return cutAtNUL(m.responseText(lua.LString(text)))
	}
	return "ERR unknown error"
}

// failure converts an uncaught Lua error to the error returned to the client.
func (m *machine) failure(e *luaError, name string) error {
	text := m.errorText(e.value)
	if e.source != "" {
		text += fmt.Sprintf(" script: %s, on %.256s:%d.", name, e.source, e.line)
	}
	return exactError(text)
}
