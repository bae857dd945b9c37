package main

import (
	"hash/fnv"
	"io"
	"sync/atomic"
)

// VersionIn returns a number that changes with a key's value or expiry. Strings are hashed, so restoring an earlier value restores
// its version. Collections use their change counter instead, to avoid hashing.
func (s *store) VersionIn(database int, key string) uint64 {
	d := &s.databases[database]
	text, exists := d.values.Get(key)
	if !exists {
		return d.groupVersion(key)
	}
	version := mix(text.hash())
	if h, ok := d.collections.Get(key); ok {
		version = mix(version + h.meta().serial)
		version = mix(version + h.meta().changes)
	}
	if at, expires := d.expires.get(key); expires {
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

// hash returns the FNV-1a hash of the value. Logged transactions contain versions derived from it, so it cannot be replaced by an
// incremental hash.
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
