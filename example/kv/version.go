package main

import (
	"hash/fnv"
	"io"
)

// VersionIn returns a number that changes when a key's value or expiry does. A string that returns to an earlier value
// gets its earlier number. Collections count their changes, so that they need not be hashed.
func (s *store) VersionIn(database int, key string) uint64 {
	d := &s.databases[database]
	text, exists := d.values.Get(key)
	if !exists {
		return d.groupVersion(key)
	}
	sum := fnv.New64a()
	for _, piece := range text.pieces(0, text.size()) {
		_, _ = io.WriteString(sum, piece) // cannot fail
	}
	version := mix(sum.Sum64())
	if h, ok := d.others.Get(key); ok {
		version = mix(version + h.past().made)
		version = mix(version + h.past().changes)
	}
	if at, expires := d.expires.of(key); expires {
		version = mix(version + uint64(at))
	}
	return version | 1 + d.groupVersion(key)
}
