package script

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// luaError is a raised Lua error. It propagates as a panic, in the Cause of a *lua.ApiError, which gopher-lua passes through unchanged.
type luaError struct {
	value  value
	source string // chunk that raised the error, if any
	line   int
}

func (*luaError) Error() string { return "script: an error of Lua" }

func (m *machine) raise(v value) {
	m.step(errorSteps + unwindingSteps*len(m.calls))
	e := &luaError{value: v}
	if f := m.frameAt(0); f != nil && f.at != nil {
		e.source, e.line = f.function.prototype.chunk.source, f.at.line
	} else if f := m.frameAt(1); f != nil && f.at != nil {
		e.source, e.line = f.function.prototype.chunk.source, f.at.line
	} else if len(m.calls) > 1 {
		e.source, e.line = "=[C]", -1
	}
	panic(&lua.ApiError{Type: lua.ApiErrorRun, Object: v, Cause: e, StackTrace: "none"}) // stops gopher-lua from building a trace
}

// fail raises an error at an operation of the running closure. If a Go function is running, the message has no position.
func (m *machine) fail(at *site, message string) {
	if f := m.frameAt(0); f != nil && at != nil {
		f.at = at
	}
	m.failAt(0, message)
}

// failInNative raises an error at the call site of the running Go function.
func (m *machine) failInNative(message string) { m.failAt(1, message) }

func (m *machine) failAt(level int, message string) {
	m.spendText(len(message))
	if f := m.frameAt(level); f != nil && f.at != nil {
		message = f.function.prototype.chunk.short + ":" + strconv.Itoa(f.at.line) + ": " + message
	}
	m.raise(lua.LString(message))
}

// failOperand raises a type error for an operand.
func (m *machine) failOperand(at *site, operand int, verb string, v value) {
	if at == nil || operand >= len(at.operands) || at.operands[operand].kind == "" {
		m.fail(at, fmt.Sprintf("attempt to %s a %s value", verb, v.Type()))
	}
	from := at.operands[operand]
	m.fail(at, fmt.Sprintf("attempt to %s %s '%s' (a %s value)", verb, from.kind, cutAtNUL(from.name), v.Type()))
}

// frameAt returns the frame at a stack level, where 0 is the running call. It returns nil for a Go function or a frame replaced by
// a tail call.
func (m *machine) frameAt(level int) *frame {
	i := len(m.calls) - 1
	for ; level > 0 && i >= 0; i, level = i-1, level-1 {
		if f := m.calls[i]; f != nil && f.isTail {
			level--
		}
	}
	if i < 0 || level < 0 {
		return nil
	}
	return m.calls[i]
}

// site returns the current operation of the frame at a stack level, or nil.
func (m *machine) site(level int) *site {
	if f := m.frameAt(level); f != nil {
		return f.at
	}
	return nil
}

// failArgument raises an error about an argument of the running Go function, using the function's name at the call site.
func (m *machine) failArgument(number int, problem ...string) {
	callee := origin{name: "?"}
	if at := m.site(1); at != nil && len(at.operands) > 0 && at.operands[0].name != "" {
		callee = at.operands[0]
	}
	if callee.kind == "method" {
		number--
	}
	start := fmt.Sprintf("bad argument #%d to '%s' (", number, callee.name)
	if callee.kind == "method" && number == 0 {
		start = fmt.Sprintf("calling '%s' on bad self (", callee.name)
	}
	m.failInNative(strings.Join(slices.Concat([]string{start}, problem, []string{")"}), "")) // copies a long argument only once
}

// raiseFromLibrary re-raises an error from a lualib function.
func (m *machine) raiseFromLibrary(err *lua.ApiError) {
	if err.Type == lua.ApiErrorPanic { // includes aborts, for which m.abort keeps the original reason
		m.abort(errInternal(err.Object))
	}
	if _, isLuaError := err.Cause.(*luaError); isLuaError {
		panic(err)
	}
	m.step(m.natives * m.natives) // charge for the stack trace that gopher-lua built
	message := err.Object.String()
	if strings.HasPrefix(message, "attempt to ") || strings.HasPrefix(message, "table index ") { // operator errors have no position
		m.fail(nil, message)
	}
	if rest, ok := strings.CutPrefix(message, "bad argument #"); ok {
		digits, _, _ := strings.Cut(rest, " ")
		_, problem, _ := strings.Cut(rest, " (")
		if number, err := strconv.Atoi(digits); err == nil {
			m.failArgument(number, strings.TrimSuffix(problem, ")"))
		}
	}
	m.failInNative(message)
}

// errInternal converts an unexpected Go panic, which indicates a bug in the server, to an error.
func errInternal(what any) error {
	return fmt.Errorf("%w by a fault of the server: %v", ErrAborted, what)
}

// try calls run and returns the Lua error that it raises, if any. An abort is recorded in m.abortErr instead.
func (m *machine) try(run func()) (e *luaError) {
	t := m.thread
	calls, natives, stack := len(t.calls), t.natives, t.stack
	defer func() {
		r := recover()
		if err, ok := r.(*lua.ApiError); ok {
			e, _ = err.Cause.(*luaError)
		}
		if r != nil && e == nil && m.abortErr == nil {
			m.abortErr = errInternal(r)
		}
		t.calls, t.natives, t.stack = t.calls[:calls], natives, stack
	}()
	run()
	return nil
}

// protect calls a value in protected mode, like pcall. Aborts are not caught.
func (m *machine) protect(callee value, args []value) (results []value, e *luaError) {
	e = m.try(func() { results = m.call(callee, args) })
	if m.abortErr != nil {
		m.abort(m.abortErr)
	}
	return results, e
}
