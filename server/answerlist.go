package server

import "github.com/connectraft/connect/internal/protocol/resp"

// Map is an answer that is a map: its keys, each followed by its value, in this order.
type Map []any

// Set is an answer that is a set: its elements, in this order.
type Set []any

// Pairs is an answer that is an array of arrays of two: the first element, the second, the first of the next pair and
// so on. Version 2 of the protocol has one array of all elements. Redis answers so when members come with their
// scores.
type Pairs []any

// appendList appends a list that has a form of its own.
func appendList(dst []byte, v resp.Version, answer any) (_ []byte, ok bool) {
	switch a := answer.(type) {
	case Map:
		return appendItems(v.AppendMap(dst, len(a)/2), v, a)
	case Set:
		return appendItems(v.AppendSet(dst, len(a)), v, a)
	case Pairs:
		if v != resp.V3 {
			return appendArray(dst, v, a)
		}
		dst, ok = resp.AppendArray(dst, len(a)/2), true
		for i := 0; i+1 < len(a) && ok; i += 2 {
			dst, ok = appendArray(dst, v, a[i:i+2])
		}
		return dst, ok
	}
	return dst, false
}
