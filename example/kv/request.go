package main

import (
	"slices"
	"strings"

	"github.com/connectraft/connect/example/kv/internal/script"
	"github.com/connectraft/connect/server"
)

// request is a command that is being carried out. A key changes only in its methods setValue, remove, keep, add, expire and persist,
// and in the commands that replace a whole database.
type request struct {
	server.Command
	*store
	*database     // of the command; see choose
	selected  int // the number of that database

	now    int64  // replicated time, in milliseconds since 1970
	seed   uint64 // of the random numbers of a read
	isRead bool

	skipsOtherTypes bool // in firstOf; see waitedTimeout
	isScriptRead    bool // a script calls a read
	inScript        bool
	meter           script.Meter // of the script that runs the command; nil = none
	scriptArgs      []string     // the arguments as the script has them
}

// Arg returns an argument. A script may pass hundreds of MiB, so its long arguments are not copied. A write does copy those that the
// script could afford to store twice: see deepCopy.
func (r *request) Arg(i int) string {
	shareAbove := 86 << 20 // a third of what a script may allocate
	if r.isScriptRead {
		shareAbove = pageBytes
	}
	if r.scriptArgs != nil && len(r.scriptArgs[i]) > shareAbove {
		return r.scriptArgs[i]
	}
	return r.Command.Arg(i)
}

// keyword returns a word in lower case, unless it is too long to be the name of a command or an option.
func keyword(word string) string {
	if len(word) > pageBytes {
		return word
	}
	return strings.ToLower(word)
}

// lookup returns the value of a key, which is empty for a collection, and whether there is such a key. An expired key
// counts as missing. A write also removes it, so that nothing of it carries over to a new value.
func (r *request) lookup(key string) (text stringValue, ok bool) {
	if r.isRead || r.isScriptRead {
		r.tracking.Read(key)
	}
	return r.peek(key)
}

// peek is lookup for a key that the client has not named, and so does not cache.
func (r *request) peek(key string) (text stringValue, ok bool) {
	if text, ok = r.values.Get(key); !ok {
		return stringValue{}, false
	}
	if at, expires := r.expires.of(key); expires && at < r.now {
		if !r.isRead && !r.isScriptRead { // a read may be going through the keys
			r.tracking.Expired(key)
			r.remove(key)
		}
		return stringValue{}, false
	}
	return text, true
}

// text returns the value of a key that has to be a string. ok is false if there is no such key.
func (r *request) text(key string) (text stringValue, ok bool, err error) {
	text, ok = r.lookup(key)
	if ok && text.size() == 0 && r.isCollection(key) {
		return stringValue{}, false, errWrongType
	}
	return text, ok, nil
}

// shortText is text for a command that rejects long values. It returns at most one byte more than bytesMax, to avoid a long copy.
func (r *request) shortText(key string, bytesMax int) (text string, ok bool, err error) {
	value, ok, err := r.text(key)
	return value.slice(0, bytesMax+1), ok, err
}

// set stores a string under a key, whatever the key held before. The key keeps its expiry.
func (r *request) set(key, text string) { r.setValue(key, stringValue{flat: text}) }

func (r *request) setValue(key string, text stringValue) {
	if r.others.Len() > 0 {
		r.others.Delete(key)
	}
	before, _ := r.values.Set(key, text.withHashCache())
	if grown := text.size() - before.size(); grown > 0 && r.entry.transaction.isOpen && slices.Contains(costlyWrites, r.Name()) {
		r.countWork(grown / grownBytesPerStep)
		r.countAllocation(grown)
	}
	r.tracking.Changed(key)
}

// remove removes a key, and reports whether it was there.
func (r *request) remove(key string) bool {
	if _, ok := r.values.Delete(key); !ok {
		return false
	}
	if r.others.Len() > 0 {
		r.others.Delete(key)
	}
	r.expires.clear(key)
	r.removed.current++
	r.tracking.Changed(key)
	return true
}
