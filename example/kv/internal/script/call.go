package script

import (
	lua "github.com/yuin/gopher-lua"

	"github.com/connectraft/connect/example/kv/internal/lualib"
)

// function is a closure of a script, or a native. Scripts and lualib hold it as a *lua.LFunction: see expose.
type function struct {
	value     // the *lua.LFunction
	prototype *prototype
	cells     []*cell
	globals   *lualib.Table
	native    func(arguments) []value
}

// cell holds a local that closures share. Only the slots of a frame hold it in place of a value.
type cell struct{ value }

// frame is a call of a closure.
type frame struct {
	*machine
	function *function
	slots    []value
	varargs  []value
	at       *site // the last operation that may call or fail
	isTail   bool  // it has replaced the frame of its caller

	second  value // see inOrder
	results []value
	next    *function // of a tail call, whose arguments are in results
}

// thread is the calls of the script itself, or of a coroutine.
type thread struct {
	calls        []*frame // nil for a Go function
	natives      int      // how many are nil
	outerNatives int      // in the threads that have resumed this one
	stack, paid  int      // bytes that the calls take, and the most that they have taken
	coroutine    *coroutine
}

func (m *machine) expose(fn *function) value {
	fn.value = m.state.NewClosure(m.enter, fn)
	return fn.value
}

// own returns the function that expose has made a value of, or nil.
func own(v value) *function {
	if exposed, ok := v.(*lua.LFunction); ok && len(exposed.Upvalues) == 1 {
		fn, _ := exposed.Upvalues[0].Value().(*function)
		return fn
	}
	return nil
}

// call calls any value. The callee may keep args.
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
	fn := own(exposed)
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
		f.function = fn // the error of growStack names its chunk
		m.growStack(t, (p.levels+4)*levelBytes+(p.slots+len(args))*valueBytes)
		m.step(p.slots/4 + len(p.params))
		f.slots, f.varargs = make([]value, p.slots), args[min(len(p.params), len(args)):]
		f.begin(p.params, args)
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
	if t.stack += bytes; t.stack <= t.paid {
		return
	}
	if t.stack > stackBytesMax {
		m.fail(m.site(1), "stack overflow")
	}
	m.Spend(0, 2*(t.stack-t.paid)) // Go doubles a stack that is full
	t.paid = t.stack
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

// enterFromLibrary is what lualib runs when it calls an exposed function.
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
