package statemachine_test

import (
	"bytes"
	"encoding/json"
	"io"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/statemachine"
)

// indexes refers to each value from two Maps and from two keys of one Map. Field refers to the last value.
type indexes[V any] struct {
	ByID, ByName statemachine.Map[int, V]
	Padding      statemachine.Map[int, []string] // makes the writer call Write here
	Field        V
	ByCard       statemachine.Map[int, V]
}

// hookedWriter calls a function at the first large write.
type hookedWriter struct {
	bytes.Buffer
	hook func()
}

func (w *hookedWriter) Write(p []byte) (int, error) {
	if hook := w.hook; hook != nil && len(p) > 1<<10 {
		w.hook = nil
		hook()
	}
	return w.Buffer.Write(p)
}

// checkShared checks that a frozen snapshot is unaffected when a command modifies a shared value in place. The command stores the
// value again under every key, so it would also be correct after a restore.
func checkShared[V any](t *testing.T, name string, create func() V, change func(V) V) {
	type state = indexes[V]
	store := func(s *state, v V) {
		s.ByID.Set(1, v)
		s.ByID.Set(2, v)
		s.ByName.Set(1, v)
		s.ByCard.Set(1, v)
	}
	for via, command := range map[string]func(*state){
		"the first Map": func(s *state) { store(s, change(s.ByID.At(1))) },
		"a later key":   func(s *state) { store(s, change(s.ByID.At(2))) },
		"the last Map":  func(s *state) { store(s, change(s.ByCard.At(1))) },
		"a loop": func(s *state) {
			for _, v := range s.ByName.All() {
				store(s, change(v))
			}
		},
		"a field": func(s *state) { s.Field = change(s.Field); s.ByCard.Set(9, s.Field) },
	} {
		for _, hasStarted := range []bool{false, true} {
			s := &state{Field: create()}
			s.Padding.Set(0, []string{strings.Repeat("x", 100<<10)})
			s.ByCard.Set(9, s.Field)
			store(s, create())
			d := newDirect(t, s)
			want, write := snapshotOf(t, d), d.freeze()
			w := &hookedWriter{hook: func() { d.apply(command); d.apply(command) }}
			if !hasStarted { // otherwise the writer has passed two of the Maps
				w.hook()
				w.hook = nil
			}
			if err := write(w); err != nil || w.hook != nil || !bytes.Equal(w.Bytes(), want) {
				t.Errorf("%s, changed through %s (writer started: %v): the snapshot differs from the frozen state: %v", name, via, hasStarted, err)
			}
		}
	}
}

// labels has marshal methods. An empty value has the same encoding as the zero value.
type labels struct {
	isSet bool // is followed by padding
	names map[string]bool
}

func (l labels) MarshalText() ([]byte, error) {
	if len(l.names) == 0 {
		return []byte("null"), nil
	}
	return json.Marshal(l.names)
}

func (l *labels) UnmarshalText(text []byte) error { return json.Unmarshal(text, &l.names) }

func TestFreezePreservesSharedMemory(t *testing.T) {
	type counter struct{ N int }
	checkShared(t, "a pointer", func() *counter { return new(counter) }, func(c *counter) *counter { c.N++; return c })
	checkShared(t, "a slice", func() []int { return make([]int, 1, 4) }, func(l []int) []int { l[0]++; return append(l, 1) })
	checkShared(t, "bytes", func() []byte { return []byte{1} }, func(b []byte) []byte { b[0]++; return b })
	checkShared(t, "a Go map", func() map[int]int { return map[int]int{} }, func(m map[int]int) map[int]int { m[len(m)]++; return m })

	type nested struct{ Parts statemachine.Map[int, int] }
	grow := func(n nested) nested { n.Parts.Set(n.Parts.Len(), 1); return n }
	checkShared(t, "a Map", func() nested { return grow(nested{}) }, grow)

	type labeled struct{ Labels labels }
	checkShared(t, "a marshaled value that is filled", func() labeled { return labeled{labels{true, map[string]bool{}}} },
		func(l labeled) labeled { l.Labels.names["a"] = true; return l })
	checkShared(t, "a marshaled value that is emptied", func() labeled { return labeled{labels{true, map[string]bool{"a": true}}} },
		func(l labeled) labeled { clear(l.Labels.names); return l })
}

// A snapshot fails if a list exceeds the depth limit, even if its tail was already encoded for another element. It could not be restored.
func TestSharedListIsTooDeep(t *testing.T) {
	type link struct{ Next *link }
	type state struct{ Lists statemachine.Map[int, *link] }
	s := new(state)
	for key := range 2 {
		list := s.Lists.At(key - 1)
		for range 26_000 { // a link is two levels
			list = &link{list}
		}
		s.Lists.Set(key, list)
	}
	d := newDirect(t, s)
	write := d.freeze()
	d.apply(func(s *state) { s.Lists.At(0) })
	if err := write(io.Discard); err == nil || !strings.Contains(err.Error(), "nested deeper") {
		t.Errorf("snapshot error = %v, want a nesting error", err)
	}
}

type pausing struct{ Lists statemachine.Map[int, []int] }

func (*pausing) Freeze() func(io.Writer) error { return nil }

func TestStateCanOptOutOfFreezing(t *testing.T) {
	m := must[statemachine.Machine](t)(statemachine.NewMachine(func() *pausing { return new(pausing) },
		statemachine.Read("len", func(p *pausing, _ struct{}) (int, error) { return p.Lists.Len(), nil })))
	if contract.FreezeOf(m) != nil {
		t.Error("the state was frozen, although its method Freeze returns nil")
	}
}
