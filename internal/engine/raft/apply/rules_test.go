package apply_test

import (
	"bytes"
	"errors"
	"testing"

	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/replica"
	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/statemachine"
)

func TestStoredRulesRejectOtherDeclarations(t *testing.T) {
	newMachine := func(declared ...statemachine.On[*int]) statemachine.Machine {
		m, err := statemachine.NewMachine(func() *int { return new(int) }, declared...)
		must(t, err)
		return m
	}
	atomic, plain := statemachine.Atomic[*int], statemachine.Upgrade[*int](2, nil)
	writer, l := initializedState(newMachine(atomic().Since(2)))
	entry := l.entry(replica.Command{Data: typed.Tick()}, replica.Command{System: true, Data: append(apply.ActivateVersion(2), "atomic writes"...)})
	run(t, writer, entry)
	var snapshot, backup bytes.Buffer
	must(t, writer.Snapshot(&snapshot))
	must(t, apply.CopyForNew(&backup, bytes.NewReader(snapshot.Bytes()), writer.Index(), beginning.Members, 1))

	for name, test := range map[string]struct {
		declared []statemachine.On[*int]
		want     error
	}{
		"unchanged": {[]statemachine.On[*int]{atomic().Since(2)}, nil},
		"removed":   {[]statemachine.On[*int]{plain}, apply.ErrOtherVersion},
		"moved":     {[]statemachine.On[*int]{plain, atomic().Since(3)}, apply.ErrOtherVersion},
	} {
		reader, _ := initializedState(newMachine(test.declared...))
		for source, err := range map[string]error{
			"log":      reader.ApplyEntry(entry, nil, nil),
			"snapshot": apply.New(newMachine(test.declared...)).Restore(writer.Position(), bytes.NewReader(snapshot.Bytes())),
			"backup":   apply.New(newMachine(test.declared...)).Restore(writer.Position(), bytes.NewReader(backup.Bytes())),
		} {
			if !errors.Is(err, test.want) {
				t.Errorf("%s, %s: got %v, want %v", name, source, err, test.want)
			}
		}
	}
}

// A leader with Oldest(3) no longer declares the rules of version 2, but a member with the previous binary still does.
// That member must accept a new group's activation of version 2 without those rules, directly followed by version 3.
func TestNewGroupActivatesVersionWithDroppedRules(t *testing.T) {
	m, err := statemachine.NewMachine(func() *int { return new(int) }, statemachine.Atomic[*int]().Since(2).Until(3))
	must(t, err)
	s, l := initializedState(m)
	run(t, s, l.entry(activation(2), activation(3), replica.Command{Data: typed.Tick()}))
}
