package script

import (
	lua "github.com/yuin/gopher-lua"

	"github.com/connectraft/connect/example/kv/internal/lualib"
)

// arguments holds the arguments of a native function. Its methods take 0-based indexes and raise the same errors as C Lua.
type arguments struct {
	m      *machine
	values []value
}

func (a arguments) at(i int) value { return nth(a.values, i) }

func (a arguments) any(i int) value {
	if i >= len(a.values) {
		a.m.failArgument(i+1, "value expected")
	}
	return a.values[i]
}

func (a arguments) failType(i int, want string) {
	got := "no value"
	if i < len(a.values) {
		got = a.values[i].Type().String()
	}
	a.m.failArgument(i+1, want+" expected, got "+got)
}

func (a arguments) table(i int) *lualib.Table {
	t, ok := a.at(i).(*lualib.Table)
	if !ok {
		a.failType(i, "table")
	}
	return t
}

func (a arguments) text(i int) string {
	text, ok := a.m.text(a.at(i))
	if !ok {
		a.failType(i, "string")
	}
	return text
}

func (a arguments) textOr(i int, fallback string) string {
	if a.at(i) == lua.LNil {
		return fallback
	}
	return a.text(i)
}

// integer returns argument i truncated to a C int.
func (a arguments) integer(i int) int {
	n, ok := a.m.number(a.at(i))
	if !ok {
		a.failType(i, "number")
	}
	return int(int32(lualib.Truncate(n)))
}

func (a arguments) integerOr(i, fallback int) int {
	if a.at(i) == lua.LNil {
		return fallback
	}
	return a.integer(i)
}

func results(values ...value) []value { return values }
