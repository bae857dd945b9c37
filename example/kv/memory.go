package main

import "strings"

var memoryCommands = []command{
	read("memory|usage key [SAMPLES count]", memoryUsage),
	read("memory|help", listSubcommands),
}

// Scripts can store the result of MEMORY USAGE, so it must not depend on the architecture or on a replica's in-memory layout.
const (
	elementOverhead = 48 // approximate bytes of overhead per key or element
	usageSamples    = 8
)

// memoryUsage estimates the size of a key and its value. SAMPLES is validated but ignored, to bound the work.
func memoryUsage(r *request) (any, error) {
	for i := 1; i < r.Len(); i += 2 {
		if !strings.EqualFold(r.Arg(i), "samples") || i+1 == r.Len() {
			return nil, errSyntax
		}
		if count, ok := parseInteger(r.Arg(i + 1)); !ok {
			return nil, errNotInteger
		} else if count < 0 {
			return nil, errSyntax
		}
	}
	key := r.Arg(0)
	text, exists := r.lookup(key)
	if !exists {
		return nil, nil
	}
	h, _ := r.collections.Get(key)
	return int64(elementOverhead+len(key)+text.size()) + usageOf(h.collection), nil
}

// usageOf estimates the size in bytes of a collection's elements. c may be nil.
func usageOf(c collection) int64 {
	switch c := c.(type) {
	case *hash:
		return extrapolate(c.size(), func(i int) int {
			field, text, _ := c.fields.GetAt(i)
			return len(field) + len(text)
		})
	case *list:
		return extrapolate(c.size(), func(i int) int { return len(c.at(i)) })
	case *memberSet:
		return extrapolate(c.size(), func(i int) int {
			member, _ := c.members.GetAt(i)
			return len(member)
		})
	case *sortedSet:
		return extrapolate(c.size(), func(i int) int {
			member, _, _ := c.scores.GetAt(i)
			return len(member)
		})
	case *stream:
		return extrapolate(c.blockCount(), func(i int) int {
			_, b, _ := c.blocks.GetAt(i)
			return (b.bytes/b.added + elementOverhead) * len(b.entries)
		})
	}
	return 0
}

// extrapolate estimates the total size of count elements from evenly spaced samples.
func extrapolate(count int, bytesAt func(i int) int) int64 {
	if count == 0 {
		return 0
	}
	samples, sum := min(count, usageSamples), int64(0)
	for i := range samples {
		sum += int64(elementOverhead + bytesAt(int(int64(i)*int64(count)/int64(samples))))
	}
	return sum * int64(count) / int64(samples)
}
