// Package script runs Lua 5.1 as Redis 7.0 does for EVAL and FCALL, so that all replicas come to the same result: a script pays
// for its time and memory from a budget that does not depend on the machine, and sees nothing of the process or of earlier scripts.
// The package knows no store. A [Host] runs the commands.
//
// The values are those of gopher-lua. Its compiler and virtual machine are not used. They have no way to count memory, and in
// v1.1.2 they get common code wrong: "a, b = b, a" does not swap locals, and after an error that pcall has caught, closures no
// longer share their variables. Instead package syntax reads the source, and its tree is turned into Go closures.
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

// Meter counts what one script uses. Spend does not return if the script cannot pay.
type Meter = lualib.Meter

// Generator is the state of math.random. The zero value is the first one.
type Generator = lualib.Generator

// Host is what a script sees of the store. It has to answer the same on all replicas, also if they run different releases.
type Host interface {
	// Run runs a command, and returns an answer as package server takes it. The words and the answer are paid for; Run charges
	// the meter with any other work, and with the memory that the command keeps.
	Run(words []string, meter Meter) (any, error)
	// Check returns the error with which Run would refuse a command.
	Check(words []string) error
	// Generator returns the state of math.random, which one script leaves to the next.
	Generator() *Generator
}

// Call is what a script or a function is run with.
type Call struct {
	Keys, Args []string
	Host       Host
	Budget     *Budget // nil = the script shares none
}

// Engine compiles and runs scripts. It only keeps what saves time, so the answers do not depend on what it has done before. The zero
// value is ready. It is not for concurrent use.
type Engine struct {
	machines sync.Pool             // so that an idle group keeps none
	compiled map[string]cacheEntry // by the digest of a script, or the name of a library
	weight   int                   // of these
}

type cacheEntry struct {
	source string
	body   *prototype
}

// compiledMax bounds the weight of the compiled scripts, which is about their size in bytes.
const compiledMax = 64 << 20

// Digest returns the name of a script.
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

// Compile compiles the source of a script, or returns the error for the client.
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
	// Keys are not unique, so the sources are compared too. That takes constant time for a stored one: both have the same address.
	if c, ok := e.compiled[key]; ok && c.source == source && *c.body.chunk == *name {
		e.compiled[key] = cacheEntry{source, c.body} // the script may have been loaded again
		return c.body, nil
	}
	body, tokens, err := compile(text, name, 0)
	if err != nil {
		return nil, err
	}
	weight := 512 + len(source) + len(text) + 128*tokens
	if e.weight += weight; e.compiled == nil || e.weight > compiledMax {
		e.compiled, e.weight = map[string]cacheEntry{}, weight
	}
	e.compiled[key] = cacheEntry{source, body}
	return body, nil
}

// Run runs a script. If the error is [ErrEnded], the script has stopped anywhere, perhaps within Host.Run.
func (e *Engine) Run(s Script, c Call) (any, error) {
	return e.use(c, func(m *machine) (any, error) {
		m.globals.RawSetString("redis", m.scriptRedis)
		m.globals.RawSetString("KEYS", arrayOf(m, c.Keys))
		m.globals.RawSetString("ARGV", arrayOf(m, c.Args))
		return m.answer(s.digest, m.expose(&function{prototype: s.body, globals: m.globals}))
	})
}

// answer calls a function, and converts what it returns or throws.
func (m *machine) answer(name string, fn value, args ...value) (any, error) {
	values, e := m.protect(fn, args)
	if e != nil {
		return nil, m.failure(e, name)
	}
	answer := m.toAnswer(nth(values, 0), 0)
	if err, ok := answer.(error); ok {
		return nil, err
	}
	return answer, nil
}

// use lends a machine for a call. A script that is ended pays for all the steps that it was allowed.
func (e *Engine) use(c Call, work func(*machine) (any, error)) (answer any, err error) {
	m, ok := e.machines.Get().(*machine)
	if !ok {
		m = newMachine()
	}
	budget := cmp.Or(c.Budget, new(Budget))
	allowed := budget.allowance()
	m.run = run{meter: meter{steps: allowed, bytes: bytesMax}, thread: new(thread), host: c.Host}
	if m.attempt(func() { answer, err = work(m) }) != nil { // by a __tostring of what the script has thrown
		answer, err = nil, exactError("ERR error in error handling")
	}
	ended := m.ended
	budget.charge(allowed-m.steps, bytesMax-m.bytes)
	m.reset()
	if ended == errSteps && allowed < stepsMax {
		ended = errShared
	}
	if ended != nil {
		return nil, ended // and the machine, which may be in any state, is dropped
	}
	e.machines.Put(m)
	return answer, err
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
