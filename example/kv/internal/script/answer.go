package script

import (
	"errors"
	"fmt"
	"strings"

	lua "github.com/yuin/gopher-lua"

	"github.com/connectraft/connect/example/kv/internal/lualib"
	"github.com/connectraft/connect/server"
)

// toAnswer converts a script's return value to a RESP value. A table may be cyclic or reference a large string many times, so the
// response has its own size and depth limits.
func (m *machine) toAnswer(v value, depth int) any {
	m.spendAnswer(answerItemBytes)
	switch v := v.(type) {
	case lua.LString:
		return m.answerText(v)
	case lua.LNumber:
		return lualib.Truncate(float64(v))
	case lua.LBool:
		if m.isRESP3 {
			return bool(v)
		} else if v {
			return 1
		}
	case *lualib.Table:
		if depth == answerDepth {
			return errors.New("reached lua stack limit")
		}
		if answer, ok := m.toSpecial(v, depth+1); ok {
			return answer
		}
		items := []any{}
		for item := v.RawGetInt(1); item != lua.LNil; item = v.RawGetInt(len(items) + 1) {
			items = append(items, m.toAnswer(item, depth+1))
		}
		return items
	}
	return nil
}

func (m *machine) spendAnswer(bytes int) {
	if m.answerBytes += bytes; m.answerBytes > answerBytesMax {
		m.end(errAnswer)
	}
}

func (m *machine) answerText(text lua.LString) string {
	m.spendAnswer(len(text))
	return string(text)
}

// toSpecial converts a table that represents a non-array RESP type, such as {err=...} or {map=...}.
func (m *machine) toSpecial(t *lualib.Table, depth int) (answer any, ok bool) {
	m.step(tableSteps)
	if text, ok := t.RawGetString("err").(lua.LString); ok {
		return exactError(cText(m.answerText(text))), true
	}
	if text, ok := t.RawGetString("ok").(lua.LString); ok {
		return server.Simple(cText(m.answerText(text))), true
	}
	if n, ok := t.RawGetString("double").(lua.LNumber); ok {
		m.Spend(numberSteps, 0)
		return server.Double(m.answerText(lua.LString(Digits(float64(n))))), true
	}
	if text, ok := t.RawGetString("big_number").(lua.LString); ok {
		return server.BigNumber(strings.ReplaceAll(strings.ReplaceAll(m.answerText(text), "\r", " "), "\n", " ")), true
	}
	if parts, ok := t.RawGetString("verbatim_string").(*lualib.Table); ok {
		format, hasFormat := parts.RawGetString("format").(lua.LString)
		if text, ok := parts.RawGetString("string").(lua.LString); ok && hasFormat {
			return server.Formatted{Format: string(format), Text: m.answerText(text)}, true
		}
	}
	if entries, ok := t.RawGetString("map").(*lualib.Table); ok {
		answer := server.Map{}
		for key, v := m.next(entries, lua.LNil); key != lua.LNil; key, v = m.next(entries, key) {
			answer = append(answer, m.toAnswer(key, depth), m.toAnswer(v, depth))
		}
		return answer, true
	}
	if members, ok := t.RawGetString("set").(*lualib.Table); ok {
		answer := server.Set{}
		for key, _ := m.next(members, lua.LNil); key != lua.LNil; key, _ = m.next(members, key) {
			answer = append(answer, m.toAnswer(key, depth))
		}
		return answer, true
	}
	return nil, false
}

func exactError(text string) error { return server.ExactError(strings.TrimRight(text, "\r\n")) }

// errorText formats a raised Lua value as a message that starts with an error code.
func (m *machine) errorText(v value) string {
	t, isTable := v.(*lualib.Table)
	if !isTable {
		text, _ := m.text(m.toString(v))
		return "ERR " + cText(m.answerText(lua.LString(text)))
	}
	if text, ok := m.text(t.RawGetString("err")); ok {
		return cText(m.answerText(lua.LString(text)))
	}
	return "ERR unknown error"
}

// failure converts an uncaught Lua error to the error returned to the client.
func (m *machine) failure(e *thrown, name string) error {
	text := m.errorText(e.value)
	if e.source != "" {
		text += fmt.Sprintf(" script: %s, on %.256s:%d.", name, e.source, e.line)
	}
	return exactError(text)
}
