package main

import (
	"errors"
	"strings"

	"github.com/connectraft/connect/server"
)

var (
	errNoKey   = errors.New("no such key")
	errSameKey = errors.New("source and destination objects are the same")
)

var keyCommands = []command{
	write("del key...", del),
	write("unlink key...", del),
	write("rename source destination", rename),
	write("renamenx source destination", renameNew),
	write("copy source destination [DB db] [REPLACE]", copyKey),
	write("flushdb [ASYNC|SYNC]", func(r *request) (any, error) { return r.flush(r.selected, r.selected) }),
	read("exists key...", countKeys),
	read("touch key...", countKeys),
	read("type key", typeOf),
	read("dbsize", func(r *request) (any, error) { return r.values.Len(), nil }),
	read("randomkey", randomKey),
	read("keys pattern", matchingKeys),
	read("scan cursor [MATCH pattern] [COUNT count] [TYPE type]", scanKeys),
}

func del(r *request) (any, error) {
	n := 0
	for key := range r.Args() {
		if _, exists := r.lookup(key); exists {
			r.remove(key)
			n++
		}
	}
	return n, nil
}

// countKeys returns how many of the keys exist. A repeated key is counted each time.
func countKeys(r *request) (any, error) {
	n := 0
	for key := range r.Args() {
		if _, exists := r.lookup(key); exists {
			n++
		}
	}
	return n, nil
}

func typeOf(r *request) (any, error) {
	r.tracking.Read(r.Arg(0))
	return server.Simple(r.typeOf(r.Arg(0))), nil
}

func (r *request) typeOf(key string) string {
	text, exists := r.peek(key)
	if !exists {
		return "none"
	}
	if text.size() == 0 {
		if h, ok := r.collections.Get(key); ok {
			return h.kind().name()
		}
	}
	return "string"
}

func rename(r *request) (any, error) {
	if _, exists := r.lookup(r.Arg(0)); !exists {
		return nil, errNoKey
	}
	r.move(r.Arg(0), r.Arg(1))
	return okResponse, nil
}

func renameNew(r *request) (any, error) {
	if _, exists := r.lookup(r.Arg(0)); !exists {
		return nil, errNoKey
	}
	if _, exists := r.lookup(r.Arg(1)); exists {
		return 0, nil
	}
	r.move(r.Arg(0), r.Arg(1))
	return 1, nil
}

func (r *request) move(from, to string) {
	if from == to {
		return
	}
	r.duplicate(from, r, to)
	r.remove(from)
}

// duplicate copies a key's value and expiry to a key in target's database, overwriting any existing value.
func (r *request) duplicate(from string, target *request, to string) {
	text, _ := r.values.Get(from)
	h, isCollection := r.collections.Get(from)
	target.remove(to)
	switch isCopy := r.Name() == "copy"; { // the other commands remove the source
	case isCollection && isCopy:
		r.countWork(elementCount(h.collection) * elementSteps)
		target.add(to, r.deepCopy(h.collection))
	case isCollection:
		target.add(to, h.copy())
	case isCopy:
		target.set(to, text.clone(0, text.size()))
	default:
		target.setValue(to, text)
	}
	if at, expires := r.expires.get(from); expires {
		target.expires.set(to, at)
	}
}

func copyKey(r *request) (any, error) {
	target, mayReplace := r, false
	for i := 2; i < r.Len(); i++ {
		switch {
		case strings.EqualFold(r.Arg(i), "replace"):
			mayReplace = true
		case strings.EqualFold(r.Arg(i), "db") && i+1 < r.Len() && r.numbers != 0: // otherwise fail, as old logs require
			i++
			number, err := r.parseDatabase(r.Arg(i), errNotInteger)
			if err != nil {
				return nil, err
			}
			target = r.withDatabase(number)
		default:
			return nil, errSyntax
		}
	}
	from, to := r.Arg(0), r.Arg(1)
	if from == to && target.selected == r.selected {
		return nil, errSameKey
	}
	if _, exists := r.lookup(from); !exists {
		return 0, nil
	}
	if _, exists := target.lookup(to); exists && !mayReplace {
		return 0, nil
	}
	r.duplicate(from, target, to)
	return 1, nil
}

func (r *request) flush(first, last int) (any, error) {
	if !r.hasFlushMode() {
		return nil, errSyntax
	}
	for i := first; i <= last; i++ {
		r.databases[i].clear()
	}
	r.tracking.ChangedAll()
	return okResponse, nil
}

// randomKey tries a few times to find a key that has not expired.
func randomKey(r *request) (any, error) {
	for range 100 {
		if r.values.Len() == 0 {
			break
		}
		r.spend(elementSteps/2, 0)
		key, _, _ := r.values.GetAt(r.randIntN(r.values.Len()))
		if _, exists := r.peek(key); exists {
			return key, nil
		}
	}
	return nil, nil
}

func matchingKeys(r *request) (any, error) {
	var keys arrayBuilder
	pattern := r.Arg(0)
	r.values.Scan(func(key string, _ stringValue) bool {
		if !r.matches(pattern, key) {
			return true
		}
		_, exists := r.peek(key)
		return !exists || keys.add(key)
	})
	return keys.result()
}

func scanKeys(r *request) (any, error) {
	s, err := r.newScan(0)
	if err != nil {
		return nil, err
	}
	if err := s.parseOptions(r, 1); err != nil {
		return nil, err
	}
	return s.page(scanSource{r.values.Len(), r.removed.stamp(), r.removed.since, func(page *arrayBuilder, i int) {
		key, _, _ := r.values.GetAt(i)
		if _, exists := r.peek(key); s.matches(key) && exists && (s.kind == "" || s.kind == r.typeOf(key)) {
			page.add(key)
		}
	}}), nil
}
