package node

import (
	"io"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/bolt"
)

type (
	automaticState struct{ N int }
	customState    struct{ automaticState }
)

func (*customState) Snapshot(io.Writer) error { return nil }
func (*customState) Restore(io.Reader) error  { return nil }

func noopWrite[S any]() statemachine.On[S] {
	return statemachine.Write("noop", func(S, statemachine.Meta, int) (int, error) { return 0, nil })
}

func TestHasUserRestore(t *testing.T) {
	must := func(machine statemachine.Machine, err error) statemachine.Machine {
		if err != nil {
			t.Fatal(err)
		}
		return machine
	}
	for name, test := range map[string]struct {
		machine statemachine.Machine
		want    bool
	}{
		"the user's Machine":  {blank{}, true},
		"a Snapshotter":       {must(statemachine.NewMachine(func() *customState { return new(customState) }, noopWrite[*customState]())), true},
		"automatic snapshots": {must(statemachine.NewMachine(func() *automaticState { return new(automaticState) }, noopWrite[*automaticState]())), false},
		"package bolt":        {must(bolt.Buckets("rows")(noopWrite[*bbolt.Tx]())), false},
	} {
		if got := hasUserRestore(test.machine); got != test.want {
			t.Errorf("%s: hasUserRestore = %t, want %t", name, got, test.want)
		}
	}
}
