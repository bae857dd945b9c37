package script

import (
	lua "github.com/yuin/gopher-lua"

	"github.com/connectraft/connect/example/kv/internal/lualib"
)

// function is a Lua closure or a native function. expose wraps it in a *lua.LFunction for scripts and lualib.
type function struct {
	value     // the *lua.LFunction
	prototype *prototype
	cells     []*cell
	globals   *lualib.Table
	native    func(arguments) []value
}

// cell boxes a local that closures capture. It can be stored in a frame's slots, but is never visible as a Lua value.
type cell struct{ value }

// frame is the activation record of a Lua closure.
type frame struct {
	*machine
	function *function
	slots    []value
	varargs  []value
	at       *site // most recent operation that can call a function or fail
	isTail   bool  // a tail call has reused this frame

	second  value // see inOrder
	results []value
	next    *function // pending tail call, whose arguments are in results
}

// thread is the call stack of the main script or of a coroutine.
type thread struct {
	calls            []*frame // nil for a Go function
	natives          int      // number of Go functions in calls
	outerNatives     int      // number of Go functions in the threads that resumed this one
	stack, peakStack int      // current and peak stack size, in bytes
	coroutine        *coroutine
}

func (m *machine) expose(fn *function) value {
	fn.value = m.state.NewClosure(m.enter, fn)
	return fn.value
}

// unwrapFunction returns the function that expose wrapped in v, or nil.
func unwrapFunction(v value) *function {
	if exposed, ok := v.(*lua.LFunction); ok && len(exposed.Upvalues) == 1 {
		fn, _ := exposed.Upvalues[0].Value().(*function)
		return fn
	}
	return nil
}

// call invokes a function or a value with a __call metamethod. The callee may retain args.
func (m *machine) call(callee value, args []value) []value {
	m.step(callSteps + len(args))
	exposed, ok := callee.(*lua.LFunction)
	if !ok {
		if exposed, ok = m.metamethod(callee, "__call").(*lua.LFunction); !ok {
			m.failOperand(m.site(0), 0, "call", callee)
		}
		args = append([]value{callee}, args...)
	}
	if len(args) > valuesMax || len(m.calls) >= callsMax {
		m.fail(m.site(0), "stack overflow")
	}
	fn := unwrapFunction(exposed)
	if fn != nil && fn.prototype != nil {
		return m.callClosure(fn, args)
	}
	t := m.thread
	if t.outerNatives+t.natives >= nativesMax {
		m.fail(nil, "C stack overflow")
	}
	t.calls, t.natives = append(t.calls, nil), t.natives+1
	var results []value
	if fn != nil {
		results = fn.native(arguments{m, args})
	} else {
		results = m.callLibrary(exposed, args)
	}
	t.calls, t.natives = t.calls[:len(t.calls)-1], t.natives-1
	return results
}

func (m *machine) callClosure(fn *function, args []value) []value {
	t, f := m.thread, &frame{machine: m}
	t.calls = append(t.calls, f)
	for stack := t.stack; ; {
		p := fn.prototype
		f.function = fn // set first, because an error in growStack reports the chunk name
		m.growStack(t, (p.levels+4)*levelBytes+(p.slots+len(args))*valueBytes)
		m.step(p.slots/4 + len(p.params))
		f.slots, f.varargs = make([]value, p.slots), args[min(len(p.params), len(args)):]
		f.declare(p.params, args)
		p.body(f)
		t.stack = stack
		if f.next == nil {
			t.calls = t.calls[:len(t.calls)-1]
			return f.results
		}
		fn, args = f.next, f.results
		f.next, f.results, f.at, f.isTail = nil, nil, nil, true
		m.step(callSteps + len(args))
	}
}

func (m *machine) growStack(t *thread, bytes int) {
	if t.stack += bytes; t.stack <= t.peakStack {
		return
	}
	if t.stack > stackBytesMax {
		m.fail(m.site(1), "stack overflow")
	}
	m.Spend(0, 2*(t.stack-t.peakStack)) // Go doubles a stack that is full
	t.peakStack = t.stack
}

// callLibrary calls a function of lualib.
func (m *machine) callLibrary(fn *lua.LFunction, args []value) []value {
	L := m.state
	base := L.GetTop()
	L.Push(fn)
	for _, arg := range args {
		L.Push(arg)
	}
	if err := L.PCall(len(args), lua.MultRet, nil); err != nil {
		m.raiseFromLibrary(err.(*lua.ApiError))
	}
	m.step(callSteps + L.GetTop() - base)
	results := make([]value, L.GetTop()-base)
	for i := range results {
		results[i] = L.Get(base + 1 + i)
	}
	L.SetTop(base)
	return results
}

// enterFromLibrary is the trampoline through which lualib calls an exposed function.
func (m *machine) enterFromLibrary(L *lua.LState) int {
	args := make([]value, L.GetTop())
	for i := range args {
		args[i] = L.Get(i + 1)
	}
	results := m.call(L.Get(lua.UpvalueIndex(1)).(*function).value, args)
	for _, v := range results {
		L.Push(v)
	}
	return len(results)
}
