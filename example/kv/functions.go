package main

import (
	"errors"
	"fmt"
	"strings"

	"github.com/connectraft/connect/example/kv/internal/script"
	"github.com/connectraft/connect/example/kv/internal/sorted"
	"github.com/connectraft/connect/server"
)

var functionCommands = []command{
	write("fcall function numkeys [key...] [arg...]", callFunction(false)),
	write("fcall_ro function numkeys [key...] [arg...]", callFunction(true)),
	write("function|load [REPLACE] function-code", loadLibrary),
	write("function|delete library-name", func(r *request) (any, error) {
		if !r.libraries.remove(r.Arg(0)) {
			return nil, errors.New("ERR Library not found")
		}
		return okResponse, nil
	}),
	write("function|flush [ASYNC|SYNC]", func(r *request) (any, error) {
		if !r.hasFlushMode() {
			return nil, errors.New("ERR FUNCTION FLUSH only supports SYNC|ASYNC option")
		}
		r.libraries = libraries{}
		return okResponse, nil
	}),
	read("function|list [LIBRARYNAME pattern] [WITHCODE]", listLibraries),
	read("function|kill", notBusy),
}

// libraryBytesMax limits the total size of all libraries, which are never evicted.
const libraryBytesMax = 16 << 20

// libraries holds the libraries loaded by FUNCTION LOAD.
type libraries struct {
	byName     sorted.Map[string, *library]
	byFunction sorted.Map[string, function] // keyed by lowercase name
	bytes      int
}

// library is an immutable function library.
type library struct {
	script.Library
	source string
}

type function struct {
	script.Function
	library *library
}

func (l *library) bytes() int {
	const overhead = 256
	sum := overhead + len(l.source)
	for _, f := range l.Functions {
		if sum += overhead + len(f.Name); f.Description != nil {
			sum += len(*f.Description)
		}
	}
	return sum
}

func (s *libraries) add(l *library) {
	s.byName.Set(l.Name, l)
	for _, f := range l.Functions {
		s.byFunction.Set(strings.ToLower(f.Name), function{f, l})
	}
	s.bytes += l.bytes()
}

func (s *libraries) remove(name string) bool {
	l, ok := s.byName.Delete(name)
	if !ok {
		return false
	}
	for _, f := range l.Functions {
		s.byFunction.Delete(strings.ToLower(f.Name))
	}
	s.bytes -= l.bytes()
	return true
}

// check returns an error if l cannot be added. If replaces is set, l may replace a library of the same name.
func (s *libraries) check(l *library, replaces bool) error {
	bytes := s.bytes + l.bytes()
	before, exists := s.byName.Get(l.Name)
	if exists && !replaces {
		return fmt.Errorf("ERR Library '%s' already exists", l.Name)
	} else if exists {
		bytes -= before.bytes()
	}
	for _, f := range l.Functions {
		if other, ok := s.byFunction.Get(strings.ToLower(f.Name)); ok && other.library != before {
			return fmt.Errorf("ERR Function %s already exists", f.Name)
		}
	}
	if bytes > libraryBytesMax {
		return fmt.Errorf("ERR the libraries would have more than %d MiB, delete some with FUNCTION DELETE", libraryBytesMax>>20)
	}
	return nil
}

func loadLibrary(r *request) (any, error) {
	last := r.Len() - 1
	for i := range last {
		if !strings.EqualFold(r.Arg(i), "replace") {
			return nil, fmt.Errorf("ERR Unknown option given: %s", r.Arg(i))
		}
	}
	source := r.Arg(last)
	declared, err := r.engine.Inspect(source, &r.entry.budget)
	if err != nil {
		return nil, err
	}
	l := &library{declared, source}
	if err := r.libraries.check(l, last > 0); err != nil {
		return nil, err
	}
	r.libraries.remove(l.Name)
	r.libraries.add(l)
	return l.Name, nil
}

func callFunction(isReadOnly bool) func(*request) (any, error) {
	return func(r *request) (any, error) {
		f, ok := r.libraries.byFunction.Get(strings.ToLower(r.Arg(0)))
		if !ok {
			return nil, errors.New("ERR Function not found")
		}
		call, err := r.scriptCall(errors.New("ERR Bad number of keys provided"))
		if err != nil {
			return nil, err
		}
		return r.runScript(f.Flags, call.Keys, isReadOnly, func(h script.Host) (any, error) {
			call.Host = h
			return r.engine.RunFunction(f.library.source, f.Name, call)
		})
	}
}

func listLibraries(r *request) (any, error) {
	pattern, hasPattern, withCode := "*", false, false
	for i := 0; i < r.Len(); i++ {
		switch option := strings.ToLower(r.Arg(i)); {
		case option == "withcode" && !withCode:
			withCode = true
		case option != "libraryname" || hasPattern:
			return nil, fmt.Errorf("ERR Unknown argument %s", r.Arg(i))
		case i+1 == r.Len():
			return nil, errors.New("ERR library name argument was not given")
		default:
			i++
			pattern, hasPattern = strings.ToLower(r.Arg(i)), true
		}
	}
	list := []any{}
	r.libraries.byName.Scan(func(name string, l *library) bool {
		if matches(pattern, strings.ToLower(name)) {
			list = append(list, l.describe(withCode))
		}
		return true
	})
	return list, nil
}

func (l *library) describe(withCode bool) server.Map {
	functions := make([]any, len(l.Functions))
	for i, f := range l.Functions {
		flags := server.Set{}
		for _, name := range f.Flags.Names() {
			flags = append(flags, server.Simple(name))
		}
		functions[i] = server.Map{"name", f.Name, "description", f.Description, "flags", flags}
	}
	described := server.Map{"library_name", l.Name, "engine", "LUA", "functions", functions}
	if withCode {
		return append(described, "library_code", l.source)
	}
	return described
}

func (s *libraries) frozen() libraries { return libraries{byName: *s.byName.Copy()} }

func (s *store) usesLibraries() bool { return s.libraries.byName.Len() > 0 }

// writeLibraries includes the function metadata, so that restoring a snapshot runs no Lua.
func (s *store) writeLibraries(out *writer) {
	out.uvarint(uint64(s.libraries.byName.Len()))
	s.libraries.byName.Scan(func(name string, l *library) bool {
		out.text(name)
		out.text(l.source)
		out.uvarint(uint64(len(l.Functions)))
		for _, f := range l.Functions {
			out.text(f.Name)
			out.uvarint(uint64(f.Flags))
			if out.uvarint(uint64(boolToInt(f.Description != nil))); f.Description != nil {
				out.text(*f.Description)
			}
		}
		return out.err == nil
	})
}

func (s *store) readLibraries(in *reader) {
	for count := in.uvarint(); count > 0 && in.err == nil; count-- {
		l := &library{Library: script.Library{Name: in.text()}, source: in.text()}
		for functions := in.uvarint(); functions > 0 && in.err == nil; functions-- {
			f := script.Function{Name: in.text(), Flags: script.Flags(in.uvarint())}
			if in.uvarint() != 0 {
				f.Description = new(in.text())
			}
			l.Functions = append(l.Functions, f)
		}
		s.libraries.add(l)
	}
}
