package script

import (
	"iter"

	lua "github.com/yuin/gopher-lua"

	"github.com/connectraft/connect/example/kv/internal/lualib"
)

// coroutine is a Lua value of type thread. It uses iter.Pull, so it never runs concurrently with the thread that resumed it.
type coroutine struct {
	thread thread
	status string
	passed []value // values passed by the last resume, yield or return
	failed *luaError
	resume func() (struct{}, bool)
	yield  func(struct{}) bool
	stop   func()
}

func (*coroutine) Type() lua.LValueType { return lua.LTThread }
func (*coroutine) String() string       { return "thread" }

func (m *machine) openCoroutines() {
	m.globals.RawSetString("coroutine", m.register(new(lualib.Table),
		native{"create", func(a arguments) []value { return results(m.newCoroutine(a)) }},
		native{"resume", func(a arguments) []value { return m.resume(a.coroutine(), a.values[1:]) }},
		native{"running", m.running},
		native{"status", func(a arguments) []value { return results(lua.LString(a.coroutine().status)) }},
		native{"wrap", m.wrap},
		native{"yield", m.yield},
	))
}

func (a arguments) coroutine() *coroutine {
	c, ok := a.at(0).(*coroutine)
	if !ok {
		a.m.failArgument(1, "coroutine expected")
	}
	return c
}

func (m *machine) newCoroutine(a arguments) *coroutine {
	body := unwrapFunction(a.at(0))
	if body == nil || body.prototype == nil {
		m.failArgument(1, "Lua function expected")
	}
	m.Spend(errorSteps, coroutineBytes)
	c := &coroutine{status: "suspended"}
	c.thread.coroutine = c
	c.resume, c.stop = iter.Pull(func(yield func(struct{}) bool) {
		c.yield = yield
		c.failed = m.try(func() { c.passed = m.call(body.value, c.passed) })
	})
	m.coroutines = append(m.coroutines, c)
	return c
}

func (m *machine) resume(c *coroutine, args []value) []value {
	if c.status != "suspended" {
		return results(lua.LFalse, lua.LString("cannot resume "+c.status+" coroutine"))
	}
	m.step(switchSteps)
	outer := m.thread
	outer.setStatus("normal")
	m.thread, c.status, c.passed, c.thread.outerNatives = &c.thread, "running", args, outer.outerNatives+outer.natives
	_, isAlive := c.resume()
	m.thread, c.status = outer, "dead"
	outer.setStatus("running")
	passed := c.passed
	switch c.passed = nil; {
	case m.abortErr != nil:
		m.abort(m.abortErr)
	case c.failed != nil:
		return results(lua.LFalse, c.failed.value)
	case isAlive:
		c.status = "suspended"
	}
	m.step(len(passed))
	return append(results(lua.LTrue), passed...)
}

func (t *thread) setStatus(status string) {
	if t.coroutine != nil {
		t.coroutine.status = status
	}
}

func (m *machine) yield(a arguments) []value {
	c := m.coroutine
	if c == nil || m.natives > 1 {
		m.fail(nil, "attempt to yield across metamethod/C-call boundary")
	}
	c.passed = a.values
	if !c.yield(struct{}{}) {
		m.abort(ErrAborted) // the script has finished; unwind the coroutine
	}
	return c.passed
}

func (m *machine) running(arguments) []value {
	if m.coroutine == nil {
		return results(lua.LNil)
	}
	return results(m.coroutine)
}

func (m *machine) wrap(a arguments) []value {
	c := m.newCoroutine(a)
	return results(m.native(func(a arguments) []value {
		values := m.resume(c, a.values)
		if values[0] == lua.LTrue {
			return values[1:]
		}
		if text, ok := m.text(values[1]); ok {
			m.failInNative(text)
		}
		m.raise(values[1])
		return nil
	}))
}
