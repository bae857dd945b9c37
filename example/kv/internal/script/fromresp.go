package script

import (
	"fmt"
	"math/bits"
	"strings"

	lua "github.com/yuin/gopher-lua"

	"github.com/connectraft/connect/example/kv/internal/lualib"
	"github.com/connectraft/connect/server"
)

// FormatDouble formats a double as Redis 7.0 does, with 17 significant digits.
func FormatDouble(x float64) string { return lualib.FormatFloat(x, 17) }

// fromReply converts a command's response to a Lua value, according to the RESP version that the script selected.
func (m *machine) fromReply(reply any) value {
	m.step(replySteps)
	switch r := reply.(type) {
	case string:
		m.Spend(0, stringBytes+len(r))
		return lua.LString(r)
	case []byte:
		if r != nil {
			return m.fromReply(string(r))
		}
	case int:
		return lua.LNumber(r)
	case int64:
		return lua.LNumber(r)
	case uint64:
		return lua.LNumber(r)
	case server.Simple:
		return m.record("ok", lua.LString(r))
	case error:
		if joined, ok := r.(*joinedError); ok && joined.length() > m.bytes {
			m.spendText(joined.length()) // aborts the script before the message is built
		}
		t := m.errorTable(withCode(r.Error()))
		m.rawSet(nil, t, lua.LString("ignore_error_stats_update"), lua.LTrue)
		return t
	case []any:
		return arrayOf(m, r)
	case []string:
		return arrayOf(m, r)
	}
	if m.isRESP3 {
		return m.fromRESP3(reply)
	}
	return m.fromRESP2(reply)
}

func (m *machine) fromRESP2(reply any) value {
	switch r := reply.(type) {
	case bool:
		if r {
			return lua.LNumber(1)
		}
		return lua.LNumber(0)
	case float64:
		m.step(numberSteps)
		return m.fromReply(FormatDouble(r))
	case server.Verbatim:
		return m.fromReply(string(r))
	case server.Map:
		return arrayOf(m, r)
	case server.Set:
		return arrayOf(m, r)
	case server.Pairs:
		return arrayOf(m, r)
	case server.PairedMap:
		return m.arrayOfPairs(r)
	}
	m.checkNull(reply)
	return lua.LFalse
}

func (m *machine) fromRESP3(reply any) value {
	switch r := reply.(type) {
	case bool:
		return lua.LBool(r)
	case float64:
		return m.record("double", lua.LNumber(r))
	case server.Verbatim:
		t := m.record("string", m.fromReply(string(r)))
		m.rawSet(nil, t, lua.LString("format"), lua.LString("txt"))
		return m.record("verbatim_string", t)
	case server.Map:
		t := m.newTable()
		for i := 0; i+1 < len(r); i += 2 {
			m.rawSet(nil, t, m.fromReply(r[i]), m.fromReply(r[i+1]))
		}
		return m.record("map", t)
	case server.Set:
		t := m.newTable()
		for _, member := range r {
			m.rawSet(nil, t, m.fromReply(member), lua.LTrue)
		}
		return m.record("set", t)
	case server.Pairs:
		return m.arrayOfPairs(r)
	case server.PairedMap:
		return m.fromRESP3(server.Map(r))
	}
	m.checkNull(reply)
	return lua.LNil
}

func (m *machine) checkNull(reply any) {
	if _, isBytes := reply.([]byte); reply != nil && reply != server.NullArray && !isBytes {
		m.abort(errInternal(fmt.Sprintf("an answer of the type %T", reply)))
	}
}

// newArray returns a table whose array part has the size that it would reach after n appends.
func (m *machine) newArray(n int) *lualib.Table {
	if n > 0 {
		n = 1 << bits.Len(uint(n-1))
	}
	return lualib.NewTable(&m.meter, n, 0)
}

func arrayOf[T any](m *machine, items []T) *lualib.Table {
	t := m.newArray(len(items))
	for i, item := range items {
		t.Put(&m.meter, i+1, m.fromReply(item))
	}
	return t
}

func (m *machine) arrayOfPairs(items []any) *lualib.Table {
	t := m.newArray(len(items) / 2)
	for i := range len(items) / 2 {
		t.Put(&m.meter, i+1, arrayOf(m, items[2*i:2*i+2]))
	}
	return t
}

// withCode prefixes text with ERR unless it starts with an uppercase error code, as package server does.
func withCode(text string) string {
	if code, _, _ := strings.Cut(text, " "); code == "" || strings.Trim(code, "ABCDEFGHIJKLMNOPQRSTUVWXYZ") != "" {
		return "ERR " + text
	}
	return text
}

// JoinedError returns an error for messages that quote arbitrarily long arguments. The parts are joined only if the result fits in
// the script's memory budget. The first part must start with the error code.
func JoinedError(parts ...string) error { return &joinedError{parts} }

type joinedError struct{ parts []string }

func (e *joinedError) Error() string { return strings.Join(e.parts, "") }

func (e *joinedError) length() (sum int) {
	for _, part := range e.parts {
		sum += len(part)
	}
	return sum
}
