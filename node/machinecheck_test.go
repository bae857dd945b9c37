package node_test

import (
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/statemachine"
)

// bareStore is a Machine and a Store, but not a Durable.
type bareStore struct{ statemachine.Store }

func (*bareStore) Apply(statemachine.Meta, []byte) ([]byte, error) { return nil, nil }
func (*bareStore) Query([]byte) ([]byte, error)                    { return nil, nil }
func (*bareStore) Snapshot(io.Writer) error                        { return nil }
func (*bareStore) Restore(io.Reader) error                         { return nil }

func TestMachineThatWouldRunWronglyIsRejected(t *testing.T) {
	type plain struct{ N int }
	get := statemachine.Read("get", func(p *plain, _ struct{}) (int, error) { return p.N, nil })
	newPlain, newStore := func() *plain { return new(plain) }, func() *bareStore { return new(bareStore) }

	upgraded, err1 := statemachine.NewMachine(newPlain, get, statemachine.Upgrade[*plain](2, nil))
	withoutMethods, err2 := statemachine.NewMachine(newStore, statemachine.Write("put", (*bareStore).Apply))
	if err := errors.Join(err1, err2); err != nil {
		t.Fatal(err)
	}

	for name, test := range map[string]struct {
		machine statemachine.Machine
		want    string
	}{
		"nil":                   {nil, "must not be nil"},
		"Store":                 {newStore(), "apply commands twice"},
		"Store without Methods": {withoutMethods, "apply commands twice"},
		"Upgrade":               {upgraded, "service version 2"},
	} {
		t.Run(name, virtually(func(t *testing.T) {
			c := newTestCluster(t, 1, func(o *node.Options) {
				o.Machines = func(uint64) (statemachine.Machine, error) { return test.machine, nil }
			})
			n := c.nodes[1]

			_, err := n.StartGroup(2, test.machine)
			for _, err := range []error{err, n.CreateGroup(background(t), 3)} {
				if err == nil || !strings.Contains(err.Error(), test.want) {
					t.Errorf("got %v, want %q", err, test.want)
				}
			}
			if groups := n.Groups(); len(groups) != 1 {
				t.Errorf("%d groups run, want only group 1", len(groups))
			}
		}))
	}
}
