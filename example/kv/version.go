package main

import (
	"hash/fnv"
	"io"
	"sync/atomic"
)

// VersionIn returns a number that changes when a key's value or expiry does. A string that returns to an earlier value
// gets its earlier number. Collections count their changes, so that they need not be hashed.
func (s *store) VersionIn(database int, key string) uint64 {
	d := &s.databases[database]
	text, exists := d.values.Get(key)
	if !exists {
		return d.groupVersion(key)
	}
	version := mix(text.hash())
	if h, ok := d.others.Get(key); ok {
		version = mix(version + h.past().made)
		version = mix(version + h.past().changes)
	}
	if at, expires := d.expires.of(key); expires {
		version = mix(version + uint64(at))
	}
	return version | 1 + d.groupVersion(key)
}

func (v stringValue) withHashCache() stringValue {
	if v.size() > pageBytes && v.sum == nil {
		v.sum = new(atomic.Uint64)
	}
	return v
}

// hash returns the FNV-1a hash of the value. Transactions in the log have versions that are derived from it, so it cannot be replaced
// by one that can be updated incrementally.
func (v stringValue) hash() uint64 {
	if v.sum != nil && v.sum.Load() != 0 {
		return v.sum.Load()
	}
	sum := fnv.New64a()
	for _, piece := range v.pieces(0, v.size()) {
		_, _ = io.WriteString(sum, piece) // cannot fail
	}
	if v.sum != nil {
		v.sum.Store(sum.Sum64())
	}
	return sum.Sum64()
}
