// Package script is a deterministic Lua 5.1 interpreter, compatible with EVAL and FCALL in Redis 7.0. CPU time and memory are
// metered in machine-independent units, and a script cannot observe the process or earlier scripts, so all replicas compute the
// same result. Commands reach the store through a [Host].
//
// The package uses gopher-lua's value types but not its compiler or VM. Those cannot meter memory, and v1.1.2 miscompiles common
// code: "a, b = b, a" does not swap locals, and closures stop sharing variables after pcall catches an error. Instead, package
// syntax parses the source, and the tree is compiled to Go closures.
package script

import (
	"cmp"
	"crypto/sha1"
	"encoding/hex"
	"fmt"
	"sync"

	lua "github.com/yuin/gopher-lua"

	"github.com/connectraft/connect/example/kv/internal/lualib"
)

// Meter tracks a script's resource usage. Spend does not return if a limit is exceeded.
type Meter = lualib.Meter

// Generator is the state of math.random. The zero value is the initial state.
type Generator = lualib.Generator

// Host is a script's interface to the store. It must return the same results on all replicas, even across releases.
type Host interface {
	// Run executes a command and returns a response in package server's types. The engine charges for the arguments and response;
	// Run must charge meter for any other work and for the memory that the command retains.
	Run(argv []string, meter Meter) (any, error)
	// Check returns the error with which Run would reject a command, without executing it.
	Check(argv []string) error
	// Generator returns the state of math.random, which persists across scripts.
	Generator() *Generator
}

// Call holds the inputs of a script or function invocation.
type Call struct {
	Keys, Args []string
	Host       Host
	Budget     *Budget // optional; shared with other scripts
}

// Engine compiles and runs scripts. It holds only caches, so results do not depend on earlier calls. The zero value is ready to
// use. It is not safe for concurrent use.
type Engine struct {
	machines sync.Pool             // pooled, so that an idle group retains none
	compiled map[string]cacheEntry // keyed by script digest or library name
	size     int                   // estimated size of compiled, in bytes
}

type cacheEntry struct {
	source string
	body   *prototype
}

// compiledMax limits the estimated size of the compiled script cache, in bytes.
const compiledMax = 64 << 20

// Digest returns the hex SHA-1 that identifies a script.
func Digest(source string) string {
	sum := sha1.Sum([]byte(source))
	return hex.EncodeToString(sum[:])
}

// Script is a compiled script.
type Script struct {
	Flags  Flags
	digest string
	body   *prototype
}

// Compile compiles a script. Errors are formatted for the client.
func (e *Engine) Compile(source, digest string) (Script, error) {
	flags, text, err := scriptHeader(source)
	if err != nil {
		return Script{}, err
	}
	body, err := e.compile(source, text, digest, &chunk{"user_script", "@user_script"})
	if err != nil {
		return Script{}, fmt.Errorf("ERR Error compiling script (new function): %w", err)
	}
	return Script{flags, digest, body}, nil
}

func (e *Engine) compile(source, text, key string, name *chunk) (*prototype, error) {
	// Keys are not unique, so compare the sources too. For a stored script this takes constant time, because the pointers are equal.
	if c, ok := e.compiled[key]; ok && c.source == source && *c.body.chunk == *name {
		e.compiled[key] = cacheEntry{source, c.body} // the script may have been loaded again
		return c.body, nil
	}
	body, tokens, err := compile(text, name, 0)
	if err != nil {
		return nil, err
	}
	size := 512 + len(source) + len(text) + 128*tokens
	if e.size += size; e.compiled == nil || e.size > compiledMax {
		e.compiled, e.size = map[string]cacheEntry{}, size
	}
	e.compiled[key] = cacheEntry{source, body}
	return body, nil
}

// Run executes a script. After [ErrAborted], the script may have stopped at any point, including inside Host.Run.
func (e *Engine) Run(s Script, c Call) (any, error) {
	return e.withMachine(c, func(m *machine) (any, error) {
		m.globals.RawSetString("redis", m.scriptRedis)
		m.globals.RawSetString("KEYS", arrayOf(m, c.Keys))
		m.globals.RawSetString("ARGV", arrayOf(m, c.Args))
		return m.callForResponse(s.digest, m.expose(&function{prototype: s.body, globals: m.globals}))
	})
}

// callForResponse calls fn and converts its result or error to a response.
func (m *machine) callForResponse(name string, fn value, args ...value) (any, error) {
	values, e := m.protect(fn, args)
	if e != nil {
		return nil, m.failure(e, name)
	}
	response := m.toResponse(nth(values, 0), 0)
	if err, ok := response.(error); ok {
		return nil, err
	}
	return response, nil
}

// withMachine runs work on a pooled machine. An aborted script is charged its entire step allowance.
func (e *Engine) withMachine(c Call, work func(*machine) (any, error)) (response any, err error) {
	m, ok := e.machines.Get().(*machine)
	if !ok {
		m = newMachine()
	}
	budget := cmp.Or(c.Budget, new(Budget))
	allowed := budget.allowance()
	m.run = run{meter: meter{steps: allowed, bytes: bytesMax}, thread: new(thread), host: c.Host}
	if m.try(func() { response, err = work(m) }) != nil { // the error value's __tostring raised another error
		response, err = nil, exactError("ERR error in error handling")
	}
	abortErr := m.abortErr
	budget.charge(allowed-m.steps, bytesMax-m.bytes)
	m.reset()
	if abortErr == errSteps && allowed < stepsMax {
		abortErr = errShared
	}
	if abortErr != nil {
		return nil, abortErr // discard the machine, whose state is undefined
	}
	e.machines.Put(m)
	return response, err
}

func (m *machine) reset() {
	for _, c := range m.coroutines {
		m.thread = &c.thread
		c.stop()
	}
	m.run = run{}
	m.libraries.Reset()
	m.globals.RawSetString("KEYS", lua.LNil)
	m.globals.RawSetString("ARGV", lua.LNil)
}
