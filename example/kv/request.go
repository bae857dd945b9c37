package main

import (
	"slices"
	"strings"

	"github.com/connectraft/connect/example/kv/internal/script"
	"github.com/connectraft/connect/server"
)

// request is the execution context of a command. Keys are modified only through setValue, remove, save, add, expire and persist,
// and by commands that replace an entire database.
type request struct {
	server.Command
	*store
	*database     // set by selectDatabase
	selected  int // index of the selected database

	now    int64  // replicated time, in Unix milliseconds
	seed   uint64 // random number state for a read
	isRead bool

	skipsOtherTypes bool // makes firstExisting skip keys of the wrong type; see retryTimeout
	isScriptRead    bool // the command is a read called by a script
	inScript        bool
	meter           script.Meter // nil outside scripts
	scriptArgs      []string     // the script's own argument strings
}

// Arg returns argument i. A script may pass hundreds of MiB, so its long arguments are shared rather than copied. Writes still copy
// any argument small enough for the script to store twice, because keys must not share memory; see deepCopy.
func (r *request) Arg(i int) string {
	shareAbove := 86 << 20 // a third of a script's allocation limit
	if r.isScriptRead {
		shareAbove = pageBytes
	}
	if r.scriptArgs != nil && len(r.scriptArgs[i]) > shareAbove {
		return r.scriptArgs[i]
	}
	return r.Command.Arg(i)
}

// keyword lowercases a command or option name. Strings too long to be one are returned unchanged, to avoid a copy.
func keyword(arg string) string {
	if len(arg) > pageBytes {
		return arg
	}
	return strings.ToLower(arg)
}

// lookup returns the value of key, which is empty for a collection, and whether the key exists. An expired key counts as missing. A
// write also deletes it, so that a new value does not inherit its expiry or contents.
func (r *request) lookup(key string) (text stringValue, ok bool) {
	if r.isRead || r.isScriptRead {
		r.tracking.Read(key)
	}
	return r.peek(key)
}

// peek is like lookup but skips client-side cache tracking. It is for keys that the client did not request by name.
func (r *request) peek(key string) (text stringValue, ok bool) {
	if text, ok = r.values.Get(key); !ok {
		return stringValue{}, false
	}
	if at, expires := r.expires.get(key); expires && at < r.now {
		if !r.isRead && !r.isScriptRead { // a read may be iterating over the keys
			r.tracking.Expired(key)
			r.remove(key)
		}
		return stringValue{}, false
	}
	return text, true
}

// getString returns the string at key, or errWrongType for a collection. ok is false if the key does not exist.
func (r *request) getString(key string) (text stringValue, ok bool, err error) {
	text, ok = r.lookup(key)
	if ok && text.size() == 0 && r.isCollection(key) {
		return stringValue{}, false, errWrongType
	}
	return text, ok, nil
}

// getShortString is like getString but returns at most bytesMax+1 bytes, so callers can reject long values without copying them.
func (r *request) getShortString(key string, bytesMax int) (text string, ok bool, err error) {
	value, ok, err := r.getString(key)
	return value.slice(0, bytesMax+1), ok, err
}

// set overwrites key with a string, preserving its expiry.
func (r *request) set(key, text string) { r.setValue(key, stringValue{flat: text}) }

func (r *request) setValue(key string, text stringValue) {
	if r.collections.Len() > 0 {
		r.collections.Delete(key)
	}
	before, _ := r.values.Set(key, text.withHashCache())
	if grown := text.size() - before.size(); grown > 0 && r.entry.transaction.isOpen && slices.Contains(costlyWrites, r.Name()) {
		r.countWork(grown / grownBytesPerStep)
		r.countAllocation(grown)
	}
	r.tracking.Changed(key)
}

func (r *request) remove(key string) bool {
	if _, ok := r.values.Delete(key); !ok {
		return false
	}
	if r.collections.Len() > 0 {
		r.collections.Delete(key)
	}
	r.expires.clear(key)
	r.removed.current++
	r.tracking.Changed(key)
	return true
}
