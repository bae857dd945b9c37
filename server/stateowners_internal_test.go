package server

import (
	"bytes"
	"testing"

	"github.com/connectraft/connect/internal/operate/stored"
	"github.com/connectraft/connect/statemachine"
)

func TestTypesReportASharedState(t *testing.T) {
	type state struct{ Total int }
	add := statemachine.Write("add", func(s *state, _ statemachine.Meta, n int) (int, error) {
		s.Total += n
		return s.Total, nil
	})
	only := new(state)

	for want, newState := range map[bool]func() *state{
		true:  func() *state { return only },
		false: func() *state { return new(state) },
	} {
		var types bytes.Buffer
		if err := Typed(newState, add).printTypes(&types); err != nil {
			t.Fatal(err)
		}
		if binary, err := stored.ParseBinary(types.Bytes()); err != nil || binary.SharesState != want {
			t.Errorf("got %+v, %v, want SharesState = %v", binary, err, want)
		}
	}
}
