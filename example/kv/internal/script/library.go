package script

import (
	"errors"
	"fmt"
	"strings"

	lua "github.com/yuin/gopher-lua"

	"github.com/connectraft/connect/example/kv/internal/lualib"
)

// Library is the metadata of a function library.
type Library struct {
	Name      string
	Functions []Function // in registration order
}

// Function is the metadata of a registered function.
type Function struct {
	Name        string
	Description *string
	Flags       Flags
}

// registry collects the functions while the body of a library runs.
type registry struct {
	functions []Function
	callbacks map[string]value // keyed by lowercase name
}

// Inspect runs the body of a library and returns its metadata. Errors are formatted for the client.
func (e *Engine) Inspect(source string, budget *Budget) (library Library, err error) {
	name, body, err := e.compileLibrary(source)
	if err != nil {
		return library, err
	}
	_, err = e.withMachine(Call{Budget: budget}, func(m *machine) (any, error) {
		r, err := m.runLibrary(body)
		library = Library{name, r.functions}
		return nil, err
	})
	if err == nil && len(library.Functions) == 0 {
		err = errors.New("ERR No functions registered")
	}
	return library, err
}

// RunFunction calls a function that Inspect found in source. It first reruns the library body, because values left in the library's
// variables would be state that snapshots do not capture. Errors are as for [Engine.Run].
func (e *Engine) RunFunction(source, name string, c Call) (any, error) {
	_, body, err := e.compileLibrary(source)
	if err != nil {
		return nil, err
	}
	return e.withMachine(c, func(m *machine) (any, error) {
		r, err := m.runLibrary(body)
		if err != nil {
			return nil, err
		}
		m.globals.RawSetString("redis", m.functionRedis)
		return m.callForResponse(name, r.callbacks[strings.ToLower(name)], arrayOf(m, c.Keys), arrayOf(m, c.Args))
	})
}

func (e *Engine) compileLibrary(source string) (name string, body *prototype, err error) {
	name, text, err := libraryHeader(source)
	if err != nil {
		return "", nil, err
	}
	if body, err = e.compile(source, text, name, &chunk{"user_function", "@user_function"}); err != nil {
		return "", nil, fmt.Errorf("ERR Error compiling function: %w", err)
	}
	return name, body, nil
}

// openLoading creates the global table for libraries. It is an empty proxy whose __index is m.loading while the library body runs,
// and the regular globals afterwards.
func (m *machine) openLoading() {
	redis := m.register(m.newBaseRedisTable(), native{"register_function", m.registerFunction})
	loading := new(lualib.Table)
	loading.RawSetString("redis", redis)
	redis.Metatable, loading.Metatable = m.strictMetatable(), m.strictMetatable()
	m.libraryGlobals = new(lualib.Table)
	m.libraryMeta = new(lualib.Table)
	m.libraryMeta.RawSetString("__index", loading)
	m.loading, m.libraryGlobals.Metatable = loading, m.libraryMeta
	m.libraryGlobals.Seal()
}

// runLibrary runs the body of a library. The body has no access to the store or math.random, so it always registers the same functions.
func (m *machine) runLibrary(body *prototype) (*registry, error) {
	r := &registry{callbacks: map[string]value{}}
	m.registry = r
	m.libraryMeta.RawSetString("__index", m.loading)
	_, e := m.protect(m.expose(&function{prototype: body, globals: m.libraryGlobals}), nil)
	m.libraryMeta.RawSetString("__index", m.globals)
	if m.registry = nil; e != nil {
		return r, errors.New("ERR Error registering functions: " + m.errorText(e.value))
	}
	return r, nil
}

func (m *machine) registerFunction(a arguments) []value {
	if m.registry == nil {
		m.reject("redis.register_function can only be called on FUNCTION LOAD command")
	}
	var fn Function
	var callback value
	switch len(a.values) {
	case 1:
		fn, callback = m.namedArguments(a.at(0))
	case 2:
		fn.Name = m.registeredText(a.at(0), "first argument to")
		if callback = a.at(1); callback.Type() != lua.LTFunction {
			m.reject("second argument to redis.register_function must be a function")
		}
	default:
		m.reject("wrong number of arguments to redis.register_function")
	}
	key := strings.ToLower(fn.Name)
	switch {
	case !isName(fn.Name):
		m.reject(badName)
	case m.registry.callbacks[key] != nil:
		m.reject("Function already exists in the library")
	case len(m.registry.functions) == functionsMax:
		m.reject(fmt.Sprintf("a library has at most %d functions", functionsMax))
	}
	fn.Flags |= Declared
	m.registry.functions, m.registry.callbacks[key] = append(m.registry.functions, fn), callback
	return nil
}

func (m *machine) registeredText(v value, what string) string {
	text, ok := m.text(v)
	if !ok {
		m.reject(what + " redis.register_function must be a string")
	}
	if m.Spend(keySteps+len(text), keyBytes+len(text)); len(text) > registeredTextMax {
		m.reject(fmt.Sprintf("%s redis.register_function has more than %d bytes", what, registeredTextMax))
	}
	return strings.Clone(text)
}

func (m *machine) namedArguments(v value) (fn Function, callback value) {
	t, ok := v.(*lualib.Table)
	if !ok {
		m.reject("calling redis.register_function with a single argument is only applicable to Lua table (representing named arguments).")
	}
	isNamed := false
	for key, v := m.next(t, lua.LNil); key != lua.LNil; key, v = m.next(t, key) {
		name, ok := m.text(key)
		if !ok {
			m.reject("named argument key given to redis.register_function is not a string")
		}
		switch m.step(len(name)); strings.ToLower(name) {
		case "function_name":
			fn.Name, isNamed = m.registeredText(v, "function_name argument given to"), true
		case "description":
			fn.Description = new(m.registeredText(v, "description argument given to"))
		case "callback":
			if callback = v; v.Type() != lua.LTFunction {
				m.reject("callback argument given to redis.register_function must be a function")
			}
		case "flags":
			fn.Flags = m.functionFlags(v)
		default:
			m.reject("unknown argument given to redis.register_function")
		}
	}
	if !isNamed {
		m.reject("redis.register_function must get a function name argument")
	} else if callback == nil {
		m.reject("redis.register_function must get a callback argument")
	}
	return fn, callback
}

func (m *machine) functionFlags(v value) (flags Flags) {
	t, ok := v.(*lualib.Table)
	if !ok {
		m.reject("flags argument to redis.register_function must be a table representing function flags")
	}
	for i := 1; t.RawGetInt(i) != lua.LNil; i++ {
		name, _ := m.text(t.RawGetInt(i))
		if m.step(keySteps + len(name)); !flags.add(strings.ToLower(name)) {
			m.reject("unknown flag given")
		}
	}
	return flags
}
