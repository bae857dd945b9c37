package apply_test

import (
	"bytes"
	"errors"
	"testing"

	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/replica"
)

// ruledTape declares the rule "atomic writes" for the service versions from since to before until.
type ruledTape struct {
	tape
	since, until int
}

var _ contract.Versioned = (*ruledTape)(nil)

func (m *ruledTape) Rules(version int) string {
	if m.since <= version && version < m.until {
		return "atomic writes"
	}
	return ""
}

func (*ruledTape) SetVersion(int)    {}
func (*ruledTape) IsTemporary() bool { return false }

func TestStoredRulesRejectOtherDeclarations(t *testing.T) {
	writer, l := initializedState(&ruledTape{since: 2, until: 9})
	entry := l.entry(replica.Command{Data: []byte("write")}, replica.Command{System: true, Data: append(apply.ActivateVersion(2), "atomic writes"...)})
	run(t, writer, entry)
	var snapshot, backup bytes.Buffer
	must(t, writer.Snapshot(&snapshot))
	must(t, apply.CopyForNew(&backup, bytes.NewReader(snapshot.Bytes()), writer.Index(), beginning.Members, 1))

	for name, test := range map[string]struct {
		since, until int
		want         error
	}{
		"unchanged": {2, 9, nil},
		"removed":   {0, 0, apply.ErrOtherVersion},
		"moved":     {3, 9, apply.ErrOtherVersion},
	} {
		newMachine := func() *ruledTape { return &ruledTape{since: test.since, until: test.until} }
		reader, _ := initializedState(newMachine())
		for source, err := range map[string]error{
			"log":      reader.ApplyEntry(entry, nil, nil),
			"snapshot": apply.New(newMachine()).Restore(writer.Position(), bytes.NewReader(snapshot.Bytes())),
			"backup":   apply.New(newMachine()).Restore(writer.Position(), bytes.NewReader(backup.Bytes())),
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
	s, l := initializedState(&ruledTape{since: 2, until: 3})
	run(t, s, l.entry(activation(2), activation(3), replica.Command{Data: []byte("write")}))
}
