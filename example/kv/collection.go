package main

import "errors"

var errWrongType = errors.New("WRONGTYPE Operation against a key holding the wrong kind of value")

// collection is the value of a key that is not a string: a hash, list, set, sorted set or stream. A collection whose size
// becomes 0 is removed with its key.
type collection interface {
	kind() kind
	size() int
	empty() collection // returns a new collection of the same type; the receiver may be nil
	copy() collection  // returns a copy-on-write clone in constant time
	meta() *collectionMeta
	write(out *writer)
	read(in *reader)
}

// kind is the type of a collection.
type kind uint64

// These values are part of the snapshot format.
const (
	hashKind kind = 1 + iota
	listKind
	setKind
	sortedSetKind
	streamKind
)

func (k kind) name() string {
	return [...]string{hashKind: "hash", listKind: "list", setKind: "set", sortedSetKind: "zset", streamKind: "stream"}[k]
}

// newCollection returns an empty collection, or nil if the kind is unknown.
func newCollection(k kind) collection {
	for _, c := range []collection{(*hash)(nil), (*list)(nil), (*memberSet)(nil), (*sortedSet)(nil), (*stream)(nil)} {
		if c.kind() == k {
			return c.empty()
		}
	}
	return nil
}

// storedCollection is a collection with its copy-on-write generation. If the store has been frozen since, a snapshot may still be
// reading the collection, so it must be copied before it is modified.
type storedCollection struct {
	collection
	freezes uint64 // store.freezes when the collection was created or copied
}

// find returns the collection at key for reading, or an empty one if the key does not exist.
func find[C collection](r *request, key string) (c C, err error) {
	text, ok := r.lookup(key)
	if !ok {
		return c.empty().(C), nil
	}
	if text.size() == 0 {
		h, _ := r.collections.Get(key)
		if c, ok := h.collection.(C); ok {
			return c, nil
		}
	}
	return c, errWrongType
}

// findForWrite returns the collection at key for writing. The caller must call save if it may have created or emptied the collection.
func findForWrite[C collection](r *request, key string) (c C, err error) {
	if c, err = find[C](r, key); err != nil || c.size() == 0 {
		return c, err
	}
	if h, _ := r.collections.Get(key); h.freezes != r.freezes {
		c = c.copy().(C)
		r.collections.Set(key, storedCollection{c, r.freezes})
	}
	if r.tracking.IsActive() {
		r.opened = append(r.opened, openedCollection{key, c.meta(), c.meta().changes})
	}
	return c, nil
}

// firstExisting calls findForWrite on the keys in arguments [first, end) and returns the first that exists. c is nil if none does, or on
// error.
func firstExisting[C collection](r *request, first, end int) (key string, c C, err error) {
	for i := first; i < end; i++ {
		found, err := findForWrite[C](r, r.Arg(i))
		if err != nil && r.skipsOtherTypes {
			continue
		}
		if err != nil {
			return "", c, err
		}
		if found.size() > 0 {
			return r.Arg(i), found, nil
		}
	}
	return "", c, nil
}

// save completes a write started by findForWrite: it stores a new collection, and deletes the key of an empty one.
func (r *request) save(key string, c collection) {
	if c.size() == 0 {
		r.remove(key)
		return
	}
	if _, ok := r.collections.Get(key); !ok {
		r.add(key, c)
	}
}

// add stores a new collection under a new key.
func (r *request) add(key string, c collection) {
	r.made++
	c.meta().serial = r.made
	r.values.Set(key, stringValue{})
	r.tracking.Changed(key)
	r.collections.Set(key, storedCollection{c, r.freezes})
}

// replace overwrites key with a copy of c, or deletes the key if c is empty.
func (r *request) replace(key string, c collection) {
	r.remove(key)
	if c.size() > 0 {
		r.save(key, r.deepCopy(c))
	}
}

// onKey returns a command handler that calls run with the collection at the command's first key, opened for reading.
func onKey[C collection](run func(*request, C) (any, error)) func(*request) (any, error) {
	return func(r *request) (any, error) {
		c, err := find[C](r, r.Arg(0))
		if err != nil {
			return nil, err
		}
		return run(r, c)
	}
}

func sizeOf[C collection](_ *request, c C) (any, error) { return c.size(), nil }

func removeMembers[C interface {
	collection
	remove(member string) bool
}](r *request) (any, error) {
	c, err := findForWrite[C](r, r.Arg(0))
	if err != nil {
		return nil, err
	}
	removed := 0
	for i := 1; i < r.Len(); i++ {
		removed += boolToInt(c.remove(r.Arg(i)))
	}
	r.save(r.Arg(0), c)
	return removed, nil
}
