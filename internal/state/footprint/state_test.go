package footprint_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"iter"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/connectraft/connect/internal/state/footprint"
	"github.com/connectraft/connect/statemachine"
)

// This file defines a state with every kind of read and write. Each operation records its accesses in a model, which identifies keys by
// number.

const (
	keys     = 48
	tables   = 3
	atLength = keys + 1 // in the model, the key that stands for Len
)

// state has keys of type K.
type state[K cmp.Ordered] struct {
	A, B  statemachine.Map[K, int]
	Name  string
	Inner struct {
		C      statemachine.Map[K, int]
		Counts [2]int
	}
	Alarms statemachine.Map[int64, change] // by the second at which Wake makes the change
}

func (s *state[K]) table(i int) *statemachine.Map[K, int] {
	return [tables]*statemachine.Map[K, int]{&s.A, &s.B, &s.Inner.C}[i]
}

// keyOf returns a key by its number. Keys are in the order of their numbers.
func keyOf[K cmp.Ordered](number int) (key K) {
	switch p := any(&key).(type) {
	case *int:
		*p = number - keys/2
	case *string:
		*p = string(rune('0' + number))
	}
	return key
}

// numberOf returns the number of an element's key. Elements are encoded as value*keys + key number.
func numberOf(elem int) int { return elem % keys }

// span is an inclusive range of keys in one table.
type span struct{ table, from, to int }

// record holds the keys that the current read has accessed, or that the current command has changed.
type record struct {
	spans []span
	isAll bool // the command may make all reads stale
}

// model is global because a state can only have fields that snapshots store. So the tests do not run in parallel.
var model record

// overlaps reports whether the command may invalidate a read with this record.
func (r record) overlaps(command record) bool {
	for _, changed := range command.spans {
		accesses := slices.DeleteFunc(slices.Clone(r.spans), func(s span) bool { return s.table != changed.table })
		from, to := math.MaxInt, math.MinInt
		for _, l := range accesses {
			if l.from <= changed.from && changed.from <= l.to {
				return true
			}
			from, to = min(from, l.from), max(to, l.to)
		}
		if len(accesses) > footprint.SpansMax && from <= changed.from && changed.from <= to {
			return true
		}
	}
	return command.isAll
}

// readStep is one step of a read.
type readStep struct {
	Kind       string
	Table, Key int
	To         int        // the exclusive end of a range
	Limit      int        // the maximum number of keys that a loop visits, or 0 for no limit
	Each       []readStep // the steps that a loop runs for each key
}

func randomSteps(r *rand.Rand, depth int) (accesses []readStep) {
	if r.IntN(12) == 0 { // about SpansMax accesses, within a part of one table
		table, first := r.IntN(tables), r.IntN(keys/2)
		for range footprint.SpansMax - 1 + r.IntN(4) {
			accesses = append(accesses, readStep{Kind: "get", Table: table, Key: first + 2*r.IntN(keys/4)})
		}
		return accesses
	}
	kinds := []string{"get", "get", "get", "at", "at", "len", "all", "from", "from", "from", "plain", "whole", "copy", "panic",
		"range", "range", "backward", "range backward", "range backward"}
	for range 1 + r.IntN(2) {
		l := readStep{Kind: kinds[r.IntN(len(kinds))], Table: r.IntN(tables), Key: r.IntN(keys), To: r.IntN(keys), Limit: r.IntN(4)}
		if depth > 0 && r.IntN(3) == 0 {
			l.Each = randomSteps(r, depth-1)
		}
		accesses = append(accesses, l)
	}
	return accesses
}

type response[K cmp.Ordered] struct {
	Seen  []int
	Name  string
	Whole statemachine.Map[K, int] // only the encoder accesses it, after the read has returned
}

func (s *state[K]) read(accesses []readStep) (a response[K], _ error) {
	whole := -1
	s.access(accesses, &a, &whole)
	if whole >= 0 {
		a.Whole = *s.table(whole)
		model.spans = append(model.spans, span{whole, -1, keys})
		for range footprint.SpansMax { // the encoder may call Len any number of times
			model.spans = append(model.spans, span{whole, atLength, atLength})
		}
	}
	return a, nil
}

func (s *state[K]) access(accesses []readStep, a *response[K], whole *int) {
	for _, l := range accesses {
		m, key := s.table(l.Table), keyOf[K](l.Key)
		addSpan := func(from, to int) { model.spans = append(model.spans, span{l.Table, from, to}) }
		switch l.Kind {
		case "get", "copy":
			if byValue := *m; l.Kind == "copy" {
				m = &byValue
			}
			addSpan(l.Key, l.Key)
			if elem, ok := m.Get(key); ok {
				a.Seen = append(a.Seen, elem)
			}
		case "at":
			addSpan(l.Key, l.Key)
			a.Seen = append(a.Seen, m.At(key))
		case "len":
			addSpan(atLength, atLength)
			a.Seen = append(a.Seen, m.Len())
		case "all", "from", "range", "backward", "range backward":
			loop, first, last := loopOf(m, l)
			spanIndex, left := len(model.spans), l.Limit
			if first <= last {
				addSpan(first, last)
			}
			for _, elem := range loop {
				a.Seen = append(a.Seen, elem)
				s.access(l.Each, a, whole)
				if left--; left == 0 {
					if strings.HasSuffix(l.Kind, "backward") {
						model.spans[spanIndex].from = numberOf(elem)
					} else {
						model.spans[spanIndex].to = numberOf(elem)
					}
					break
				}
			}
		case "plain":
			a.Seen, a.Name = append(a.Seen, s.Inner.Counts[:]...), s.Name
		case "whole":
			*whole = l.Table
		case "panic":
			if addSpan(l.Key, l.Key); m.At(key) != 0 {
				panic(fmt.Sprint(a.Seen))
			}
		}
	}
}

// loopOf returns the iterator for l, and the numbers of the lowest and the highest key that it covers.
func loopOf[K cmp.Ordered](m *statemachine.Map[K, int], l readStep) (loop iter.Seq2[K, int], first, last int) {
	from, to := keyOf[K](l.Key), keyOf[K](l.To)
	switch l.Kind {
	case "all":
		return m.All(), -1, keys
	case "backward":
		return m.Backward(), -1, keys
	case "from":
		return m.From(from), l.Key, keys
	case "range":
		return m.Range(from, to), l.Key, l.To - 1
	}
	return m.RangeBackward(from, to), l.Key, l.To - 1
}

// change is a write.
type change struct {
	Kind              string
	Table, Key, Value int
	At                int64 // if not 0, Wake makes the change at this second
}

func randomChange(r *rand.Rand, now int64) change {
	kinds := []string{"set", "set", "set", "set", "delete", "delete", "delete func"}
	if r.IntN(6) == 0 {
		kinds = []string{"name", "count", "same fields", "empty", "swap", "move", "reset", "json", "undo", "json in a copy", "through a copy"}
	}
	c := change{Kind: kinds[r.IntN(len(kinds))], Table: r.IntN(tables), Key: r.IntN(keys), Value: 1 + r.IntN(1000)}
	if r.IntN(8) == 0 {
		c.At = now + 1 + r.Int64N(3)
	}
	return c
}

func (s *state[K]) write(_ statemachine.Meta, c change) (bool, error) {
	if c.At != 0 {
		s.Alarms.Set(c.At, c)
	} else {
		s.change(c)
	}
	return true, nil
}

func (s *state[K]) NextWake() time.Time {
	for at := range s.Alarms.All() {
		return time.Unix(at, 0)
	}
	return time.Time{}
}

func (s *state[K]) Wake(statemachine.Meta) {
	at := s.NextWake().Unix()
	c := s.Alarms.At(at)
	s.Alarms.Delete(at)
	s.change(c)
}

func (s *state[K]) change(c change) {
	m, other := s.table(c.Table), s.table((c.Table+1)%tables)
	key, elem, before := keyOf[K](c.Key), c.Value*keys+c.Key, m.Len()
	addSpan := func(number int) { model.spans = append(model.spans, span{c.Table, number, number}) }
	switch c.Kind {
	case "set":
		m.Set(key, elem)
		addSpan(c.Key)
	case "delete":
		m.Delete(key)
		addSpan(c.Key)
	case "through a copy":
		changed := *m
		changed.Set(key, elem)
		*m = changed
		addSpan(c.Key)
	case "delete func":
		m.DeleteFunc(func(_ K, elem int) bool {
			isGone := elem/keys%8 == c.Value%8
			if isGone {
				addSpan(numberOf(elem))
			}
			return isGone
		})
	case "same fields":
		counts := s.Inner.Counts
		s.Inner.Counts = [2]int{}
		s.Inner.Counts = counts
	default:
		model.isAll = true
		s.changeAll(c, m, other)
	}
	if m.Len() != before {
		addSpan(atLength)
	}
}

// changeAll makes the changes that no Map reports key by key.
func (s *state[K]) changeAll(c change, m, other *statemachine.Map[K, int]) {
	key, elem := keyOf[K](c.Key), c.Value*keys+c.Key
	switch c.Kind {
	case "name":
		s.Name = fmt.Sprint(c.Value)
	case "count":
		s.Inner.Counts[c.Key%2]++
	case "empty":
		*m = statemachine.Map[K, int]{}
	case "swap":
		*m, *other = *other, *m
	case "move":
		*m, *other = *other, statemachine.Map[K, int]{}
	case "reset":
		*s = state[K]{}
	case "json":
		check(json.Unmarshal(must(json.Marshal(other)), m))
	case "undo":
		earlier := *m
		check(m.UnmarshalJSON([]byte("null")))
		m.Set(key, elem)
		*m = earlier
	case "json in a copy": // the copy and the map have each changed once
		emptied := *m
		check(emptied.UnmarshalJSON([]byte("null")))
		m.Set(key, elem)
		*m = emptied
	}
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}
