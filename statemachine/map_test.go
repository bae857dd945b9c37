package statemachine_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/statemachine"
)

type person struct {
	Name string
	Born time.Time
	At   [2]float64
}

// The same state, once with Go maps and once with Maps.
type (
	oldRegister struct {
		People map[string]person
		Groups map[int64]string
		Count  int
	}
	register struct {
		People statemachine.Map[string, person]
		Groups statemachine.Map[int64, string]
		Count  int
	}
)

func (r *register) add(_ statemachine.Meta, p person) (int, error) {
	r.People.Set(p.Name, p)
	r.Groups.Set(int64(len(p.Name)), p.Name)
	r.Count++
	return r.People.Len(), nil
}

var (
	addPerson = statemachine.Write("add", (*register).add)
	addOld    = statemachine.Write("add", func(r *oldRegister, _ statemachine.Meta, p person) (int, error) {
		r.People[p.Name], r.Groups[int64(len(p.Name))] = p, p.Name
		r.Count++
		return len(r.People), nil
	})
	listPeople = statemachine.Read("list", func(r *register, _ struct{}) (*register, error) { return r, nil })
)

func must[T any](t *testing.T) func(T, error) T {
	return func(v T, err error) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

func newRegister(t *testing.T) statemachine.Machine {
	return must[statemachine.Machine](t)(statemachine.NewMachine(func() *register { return new(register) }, addPerson, listPeople))
}

func addPeople(t *testing.T, m statemachine.Machine, with func(person) (statemachine.Request, error), from, to int) {
	t.Helper()
	for i := from; i < to; i++ {
		p := person{Name: fmt.Sprintf("%0*d", 1+i%9, i), Born: time.Unix(int64(i), 0).UTC(), At: [2]float64{float64(i), -1}}
		r := must[statemachine.Request](t)(with(p))
		must[[]byte](t)(m.Apply(statemachine.Meta{Index: uint64(i + 1)}, r.Command))
	}
}

// Concurrent commands do not affect a snapshot of frozen Maps.
func TestStateOfMapsIsFrozen(t *testing.T) {
	m := newRegister(t)
	addPeople(t, m, addPerson.With, 0, 500)
	var before, frozen, restored bytes.Buffer
	if err := m.Snapshot(&before); err != nil {
		t.Fatal(err)
	}
	write := contract.FreezeOf(m)
	if write == nil {
		t.Fatal("the state cannot be frozen")
	}
	written := make(chan error)
	go func() { written <- write(&frozen) }()
	addPeople(t, m, addPerson.With, 250, 900)
	if err := <-written; err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(before.Bytes(), frozen.Bytes()) {
		t.Errorf("the snapshot (%d bytes) differs from the frozen state (%d bytes)", frozen.Len(), before.Len())
	}
	again := newRegister(t)
	addPeople(t, again, addPerson.With, 700, 720)
	if err := again.Restore(&frozen); err != nil {
		t.Fatal(err)
	}
	if err := again.Snapshot(&restored); err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(before.Bytes(), restored.Bytes()) {
		t.Error("the state changed after a restore")
	}
}

// A Map can replace a Go map in a state that already has snapshots.
func TestMapRestoresGoMapSnapshot(t *testing.T) {
	old := must[statemachine.Machine](t)(statemachine.NewMachine(func() *oldRegister {
		return &oldRegister{People: map[string]person{}, Groups: map[int64]string{}}
	}, addOld))
	addPeople(t, old, addOld.With, 0, 100)
	m := newRegister(t)
	addPeople(t, m, addPerson.With, 0, 100)
	var oldSnapshot, got, want bytes.Buffer
	for machine, to := range map[statemachine.Machine]*bytes.Buffer{old: &oldSnapshot, m: &want} {
		if err := machine.Snapshot(to); err != nil {
			t.Fatal(err)
		}
	}
	restored := newRegister(t)
	if err := restored.Restore(&oldSnapshot); err != nil {
		t.Fatal(err)
	}
	if err := restored.Snapshot(&got); err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(got.Bytes(), want.Bytes()) {
		t.Error("the state restored from Go maps differs from the one built with Maps")
	}
}

// A state can consist of a single embedded Map.
func TestStateThatEmbedsAMap(t *testing.T) {
	type state struct{ statemachine.Map[string, int] }
	count := statemachine.Write("count", func(s *state, _ statemachine.Meta, key string) (int, error) {
		s.Set(key, s.At(key)+1)
		return s.At(key), nil
	})
	m := must[statemachine.Machine](t)(statemachine.NewMachine(func() *state { return new(state) }, count))
	must[[]byte](t)(m.Apply(statemachine.Meta{Index: 1}, must[statemachine.Request](t)(count.With("a")).Command))
	var frozen, restored bytes.Buffer
	if err := contract.FreezeOf(m)(&frozen); err != nil {
		t.Fatal(err)
	}
	again := must[statemachine.Machine](t)(statemachine.NewMachine(func() *state { return new(state) }, count))
	written := bytes.Clone(frozen.Bytes())
	if err := errors.Join(again.Restore(&frozen), again.Snapshot(&restored)); err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(written, restored.Bytes()) || !bytes.Contains(written, []byte("a")) {
		t.Errorf("snapshot = %q, but %q after a restore", written, restored.Bytes())
	}
}

func TestMapIsSorted(t *testing.T) {
	var m statemachine.Map[string, int]
	want := map[string]int{}
	for i := range 300 {
		key := fmt.Sprint(i * 7919 % 300)
		m.Set(key, i)
		want[key] = i
	}
	m.DeleteFunc(func(_ string, i int) bool { return i%3 == 0 })
	maps.DeleteFunc(want, func(_ string, i int) bool { return i%3 == 0 })
	m.Delete("nothing")
	keys := slices.Sorted(maps.Keys(want))
	if got := maps.Collect(m.All()); !maps.Equal(got, want) || m.Len() != len(want) {
		t.Errorf("All = %v, want the same entries and length as the Go map", got)
	}
	var from []string
	for key := range m.From("27") {
		from = append(from, key)
	}
	if i, _ := slices.BinarySearch(keys, "27"); !slices.Equal(from, keys[i:]) {
		t.Errorf("From(27) = %v, want %v", from, keys[i:])
	}
	if elem, ok := m.Get(keys[0]); !ok || elem != want[keys[0]] || m.At(keys[0]) != elem || m.At("nothing") != 0 {
		t.Errorf("Get(%s) = %d, want Get and At to match the Go map", keys[0], elem)
	}
}

// TestEmptiedMapEncodesLikeNewMap checks that an emptied Map and a new one have the same encoding in a response.
func TestEmptiedMapEncodesLikeNewMap(t *testing.T) {
	type part struct{ Items statemachine.Map[string, int] }
	type state struct {
		Count int
		Part  part
		Parts [2]part
	}
	empty := statemachine.Write("empty", func(s *state, _ statemachine.Meta, isRejected bool) (state, error) {
		s.Part.Items.Delete("a")
		s.Parts[1].Items.Delete("a")
		if isRejected {
			return *s, errors.New("refused")
		}
		return *s, nil
	})
	var responses [2][2][]byte
	for i, newState := range []func() *state{
		func() *state { return new(state) },
		func() *state {
			s := new(state)
			s.Part.Items.Set("a", 1)
			s.Parts[1].Items.Set("a", 1)
			return s
		},
	} {
		m := must[statemachine.Machine](t)(statemachine.NewMachine(newState, empty))
		for j, isRejected := range []bool{false, true} {
			request := must[statemachine.Request](t)(empty.With(isRejected))
			responses[i][j] = must[[]byte](t)(m.Apply(statemachine.Meta{Index: uint64(j + 1)}, request.Command))
		}
	}
	if !reflect.DeepEqual(responses[0], responses[1]) {
		t.Errorf("responses = %x and %x, want equal ones", responses[0], responses[1])
	}
}

// TestMapMutationDuringIteration modifies two equal Maps while iterating over them. Their trees have different layouts.
func TestMapMutationDuringIteration(t *testing.T) {
	const size = 1000
	var up, down statemachine.Map[int, int]
	for i := range size {
		up.Set(i, i)
		down.Set(size-1-i, size-1-i)
	}
	for name, m := range map[string]*statemachine.Map[int, int]{"up": &up, "down": &down} {
		next := 0
		for key, elem := range m.All() {
			if key != next || elem != key/2 {
				t.Fatalf("%s: got entry %d=%d, want %d=%d", name, key, elem, next, next/2)
			}
			m.Delete(key)
			m.Delete(key + 1)
			if next = key + 2; next < size {
				m.Set(next, next/2)
			}
		}
		if next != size || m.Len() != 0 {
			t.Errorf("%s: next key = %d, Len = %d after the loop; want 1000, 0", name, next, m.Len())
		}
		m.Set(1, 1)
		m.Set(2, 2)
		for key := range m.From(2) {
			m.Delete(key)
			if m.Set(key+1, 0); key == 5 {
				break
			}
		}
		if got := slices.Collect(maps.Keys(maps.Collect(m.All()))); len(got) != 2 || m.At(1) != 1 {
			t.Errorf("%s: keys = %v, want 1 and 6", name, got)
		}
	}
}

// TestRestoreSnapshotFromNewerVersion restores a snapshot whose elements have a new field into an older version.
func TestRestoreSnapshotFromNewerVersion(t *testing.T) {
	type (
		oldJob   struct{ Name string }
		oldState struct {
			Jobs  statemachine.Map[string, oldJob]
			Lists map[string][]*oldJob
		}
		newJob struct {
			Name string
			Tags []string
		}
		newState struct {
			Jobs  statemachine.Map[string, newJob]
			Lists map[string][]*newJob
		}
	)
	put := statemachine.Write("put", func(s *newState, _ statemachine.Meta, j newJob) (int, error) {
		s.Jobs.Set(j.Name, j)
		s.Lists = map[string][]*newJob{"all": {&j}}
		return s.Jobs.Len(), nil
	})
	name := statemachine.Read("name", func(s *oldState, name string) (string, error) {
		return s.Jobs.At(name).Name + s.Lists["all"][0].Name, nil
	})
	newer := must[statemachine.Machine](t)(statemachine.NewMachine(func() *newState { return new(newState) }, put))
	older := must[statemachine.Machine](t)(statemachine.NewMachine(func() *oldState { return new(oldState) }, name))
	restore := func(j newJob) error {
		request := must[statemachine.Request](t)(put.With(j))
		must[[]byte](t)(newer.Apply(statemachine.Meta{Index: 1}, request.Command))
		var snapshot bytes.Buffer
		return errors.Join(newer.Snapshot(&snapshot), older.Restore(&snapshot))
	}
	if err := restore(newJob{Name: "a"}); err != nil {
		t.Fatalf("with the new field unset: Restore = %v, want nil", err)
	}
	response := must[[]byte](t)(older.Query(must[statemachine.Request](t)(name.With("a")).Command))
	if got, err := name.DecodeResponse(response); got != "aa" || err != nil {
		t.Errorf("got %q, %v, want both jobs", got, err)
	}
	if err := restore(newJob{"a", []string{"b"}}); err == nil || !strings.Contains(err.Error(), "run the version that wrote it") {
		t.Errorf("with the new field set: Restore = %v, want an incompatible version error", err)
	}
}

// Replacing a Go map with a Map changes the encoding of a response. The shape must change too, because members compare responses only
// while their shapes are equal.
func TestReplacingGoMapChangesResponseShape(t *testing.T) {
	type none struct{}
	before := statemachine.Write("count", func(*none, statemachine.Meta, none) (map[string]int, error) {
		return map[string]int{"b": 1, "aa": 2}, nil
	})
	after := statemachine.Write("count", func(*none, statemachine.Meta, none) (m statemachine.Map[string, int], _ error) {
		m.Set("b", 1)
		m.Set("aa", 2)
		return m, nil
	})
	request := must[statemachine.Request](t)(before.With(none{}))
	var responses [2][]byte
	for i, command := range []statemachine.On[*none]{before, after} {
		m := must[statemachine.Machine](t)(statemachine.NewMachine(func() *none { return new(none) }, command))
		responses[i] = must[[]byte](t)(m.Apply(statemachine.Meta{Index: 1}, request.Command))
	}
	one, other := typed.DeclarationOf(before).Shape(), typed.DeclarationOf(after).Shape()
	if !bytes.Equal(responses[0], responses[1]) && one == other {
		t.Errorf("responses %x and %x differ, but both have the shape %s", responses[0], responses[1], one)
	}
}

// TestMapInJSON checks that a Map has the same JSON encoding as a Go map, for states whose snapshots use encoding/json.
func TestMapInJSON(t *testing.T) {
	var s register
	must[int](t)(s.add(statemachine.Meta{}, person{Name: "ann"}))
	must[int](t)(s.add(statemachine.Meta{}, person{Name: "robert"}))
	written := must[[]byte](t)(json.Marshal(s))
	var old oldRegister
	if err := json.Unmarshal(written, &old); err != nil || len(old.People) != 2 || old.Groups[6] != "robert" {
		t.Errorf("decoding %s into Go maps = %+v, %v", written, old, err)
	}
	var got register
	got.People.Set("carl", person{})
	if err := json.Unmarshal(must[[]byte](t)(json.Marshal(old)), &got); err != nil {
		t.Fatal(err)
	}
	if again := must[[]byte](t)(json.Marshal(&got)); !bytes.Equal(again, written) {
		t.Errorf("got %s, want %s", again, written)
	}
}
