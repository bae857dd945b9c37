package statemachine_test

import (
	"reflect"
	"testing"

	"github.com/connectraft/connect/statemachine"
)

func TestNilAndEmptyStayDistinct(t *testing.T) {
	type row struct {
		List  []string
		Bytes []byte
		ByKey map[string][]int
	}
	type state struct {
		Field row
		Rows  statemachine.Map[int, row]
	}
	put := statemachine.Write("put", func(s *state, _ statemachine.Meta, r row) (row, error) {
		s.Field = r
		s.Rows.Set(1, r)
		return r, nil
	})
	get := statemachine.Read("get", func(s *state, _ bool) ([]row, error) { return []row{s.Field, s.Rows.At(1)}, nil })
	newMachine := func() statemachine.Machine { return newRuleMachine(t, put, get) }
	machines := []statemachine.Machine{newMachine(), openOnDisk(t, newMachine())}

	for _, want := range []row{{}, {List: []string{}}, {Bytes: []byte{}}, {ByKey: map[string][]int{}}, {ByKey: map[string][]int{"a": {}, "b": nil}}} {
		for _, m := range machines {
			response, err := put.Call(t.Context(), withoutCluster(m, nil), want)
			if err != nil {
				t.Fatal(err)
			}
			restored := newMachine()
			transferSnapshot(t, m, restored)
			stored, err := get.Call(t.Context(), withoutCluster(restored, nil), true)
			if got := append(stored, response); err != nil || !reflect.DeepEqual(got, []row{want, want, want}) {
				t.Errorf("got %#v, %v; want %#v three times", got, err, want)
			}
		}
	}
}
