package main

import (
	"errors"
	"strings"

	"github.com/connectraft/connect/example/kv/internal/script"
	"github.com/connectraft/connect/server"
)

// All commands that run Lua are writes, even the read-only variants, because they need replicated time.
var scriptCommands = []command{
	write("eval script numkeys [key...] [arg...]", evaluate(bySource, false)),
	write("eval_ro script numkeys [key...] [arg...]", evaluate(bySource, true)),
	write("evalsha sha1 numkeys [key...] [arg...]", evaluate(byDigest, false)),
	write("evalsha_ro sha1 numkeys [key...] [arg...]", evaluate(byDigest, true)),
	write("script|load script", func(r *request) (any, error) {
		source, digest, _ := bySource(r)
		_, err := r.loadScript(source, digest)
		return digest, err
	}),
	read("script|exists sha1...", func(r *request) (any, error) {
		var found arrayBuilder
		for digest := range r.Args() {
			_, ok := r.scripts.source(strings.ToLower(digest))
			found.items = append(found.items, boolToInt(ok))
		}
		return found.result()
	}),
	write("script|flush [ASYNC|SYNC]", func(r *request) (any, error) {
		if !r.hasFlushMode() {
			return nil, errors.New("ERR SCRIPT FLUSH only support SYNC|ASYNC option")
		}
		r.scripts = scripts{}
		return okResponse, nil
	}),
	read("script|kill", notBusy),
}

var (
	errNoScript     = server.ExactError("NOSCRIPT No matching script. Please use EVAL.")
	errMayWrite     = server.ExactError("ERR Can not execute a script with write flag using *_ro command.")
	errTooManyKeys  = server.ExactError("ERR Number of keys can't be greater than number of args")
	errNegativeKeys = server.ExactError("ERR Number of keys can't be negative")
)

// notBusy implements SCRIPT KILL and FUNCTION KILL. Commands run between scripts, so there is never one to kill.
func notBusy(*request) (any, error) {
	return nil, server.ExactError("NOTBUSY No scripts in execution right now.")
}

func (r *request) hasFlushMode() bool {
	return r.Len() == 0 || r.Len() == 1 && (strings.EqualFold(r.Arg(0), "sync") || strings.EqualFold(r.Arg(0), "async"))
}

func bySource(r *request) (source, digest string, ok bool) {
	source = r.Arg(0)
	return source, script.Digest(source), true
}

func byDigest(r *request) (source, digest string, ok bool) {
	digest = strings.ToLower(r.Arg(0))
	source, ok = r.scripts.source(digest)
	return source, digest, ok
}

// loadScript compiles a script and caches it for EVALSHA.
func (s *store) loadScript(source, digest string) (script.Script, error) {
	compiled, err := s.engine.Compile(source, digest)
	if err == nil {
		s.scripts.use(digest, source)
	}
	return compiled, err
}

func evaluate(find func(*request) (source, digest string, ok bool), isReadOnly bool) func(*request) (any, error) {
	return func(r *request) (any, error) {
		call, err := r.scriptCall(errNotInteger)
		if err != nil {
			return nil, err
		}
		source, digest, ok := find(r)
		if !ok {
			return nil, errNoScript
		}
		compiled, err := r.loadScript(source, digest)
		if err != nil {
			return nil, err
		}
		return r.runScript(compiled.Flags, call.Keys, isReadOnly, func(h script.Host) (any, error) {
			call.Host = h
			return r.engine.Run(compiled, call)
		})
	}
}

// scriptCall parses numkeys and the keys and arguments that follow it.
func (r *request) scriptCall(notNumber error) (call script.Call, err error) {
	keys, ok := parseInteger(r.Arg(1))
	switch {
	case !ok:
		return call, notNumber
	case keys > int64(r.Len()-2):
		return call, errTooManyKeys
	case keys < 0:
		return call, errNegativeKeys
	}
	argv := make([]string, r.Len()-2)
	for i := range argv {
		argv[i] = r.Arg(2 + i)
	}
	return script.Call{Keys: argv[:keys], Args: argv[keys:], Budget: &r.entry.budget}, nil
}
