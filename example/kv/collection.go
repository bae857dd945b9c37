package main

import "errors"

var errWrongType = errors.New("WRONGTYPE Operation against a key holding the wrong kind of value")

// collection is the value of a key that is not a string: a hash, list, set, sorted set or stream. A collection whose size
// becomes 0 is removed with its key.
type collection interface {
	kind() kind
	size() int
	empty() collection // a new one of the same type; the receiver may be nil
	copy() collection  // takes constant time: what the two share is copied when one of them changes it
	past() *history
	write(out *writer)
	read(in *reader)
}

// kind is the type of a collection.
type kind uint64

// Snapshots have the kinds by their numbers.
const (
	hashKind kind = 1 + iota
	listKind
	setKind
	sortedSetKind
	streamKind
)

// name returns what TYPE calls it.
func (k kind) name() string {
	return [...]string{hashKind: "hash", listKind: "list", setKind: "set", sortedSetKind: "zset", streamKind: "stream"}[k]
}

// newCollection returns an empty collection, or nil if this program does not know the kind.
func newCollection(k kind) collection {
	for _, c := range []collection{(*hash)(nil), (*list)(nil), (*memberSet)(nil), (*sortedSet)(nil), (*stream)(nil)} {
		if c.kind() == k {
			return c.empty()
		}
	}
	return nil
}

// held is a collection as the store keeps it. If the store was frozen since, a snapshot may still be reading the
// collection, so a command copies it before the first change.
type held struct {
	collection
	freezes uint64 // store.freezes when the collection was made or copied
}

// find returns the collection of a key for reading: an empty one if there is no such key.
func find[C collection](r *request, key string) (c C, err error) {
	text, ok := r.lookup(key)
	if !ok {
		return c.empty().(C), nil
	}
	if text.size() == 0 {
		h, _ := r.others.Get(key)
		if c, ok := h.collection.(C); ok {
			return c, nil
		}
	}
	return c, errWrongType
}

// change returns the collection of a key for writing. The command hands it to keep when it is done.
func change[C collection](r *request, key string) (c C, err error) {
	if c, err = find[C](r, key); err != nil || c.size() == 0 {
		return c, err
	}
	if h, _ := r.others.Get(key); h.freezes != r.freezes {
		c = c.copy().(C)
		r.others.Set(key, held{c, r.freezes})
	}
	if r.tracking.IsActive() {
		r.opened = append(r.opened, opened{key, c.past(), c.past().changes})
	}
	return c, nil
}

// firstOf is change for the first key that is there, among the arguments from first to before end. c is nil if there is none, and with
// an error.
func firstOf[C collection](r *request, first, end int) (key string, c C, err error) {
	for i := first; i < end; i++ {
		found, err := change[C](r, r.Arg(i))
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

// keep stores what change has returned, after the command has changed it.
func (r *request) keep(key string, c collection) {
	if c.size() == 0 {
		r.remove(key)
		return
	}
	if _, ok := r.others.Get(key); !ok {
		r.add(key, c)
	}
}

// add stores a new collection under a new key.
func (r *request) add(key string, c collection) {
	r.made++
	c.past().made = r.made
	r.values.Set(key, stringValue{})
	r.tracking.Changed(key)
	r.others.Set(key, held{c, r.freezes})
}

// replace stores a new collection under a key, whatever the key held before. An empty one only removes the key.
func (r *request) replace(key string, c collection) {
	r.remove(key)
	if c.size() > 0 {
		r.keep(key, r.deepCopy(c))
	}
}

// sizeOf is HLEN and similar commands.
func sizeOf[C collection](r *request) (any, error) {
	c, err := find[C](r, r.Arg(0))
	if err != nil {
		return nil, err
	}
	return c.size(), nil
}

// removeMembers carries out SREM and ZREM.
func removeMembers[C interface {
	collection
	remove(member string) bool
}](r *request) (any, error) {
	c, err := change[C](r, r.Arg(0))
	if err != nil {
		return nil, err
	}
	removed := 0
	for i := 1; i < r.Len(); i++ {
		removed += oneIf(c.remove(r.Arg(i)))
	}
	r.keep(r.Arg(0), c)
	return removed, nil
}
