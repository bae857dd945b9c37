package apply_test

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/replica"
	"github.com/connectraft/connect/internal/system/errcode"
)

func activation(version int) replica.Command {
	return replica.Command{System: true, Data: apply.ActivateVersion(version)}
}

// versionTape records the version of each command, and whether it is an upgrade.
type versionTape struct{ tape }

func (m *versionTape) Apply(meta contract.Meta, command []byte) ([]byte, error) {
	return m.tape.Apply(meta, fmt.Append(nil, meta.Version, contract.IsUpgrade(command)))
}

func TestActivationTakesEffectOnceWithinAnEntry(t *testing.T) {
	s, l := initializedState(&versionTape{})
	write := replica.Command{Data: []byte("write")}
	run(t, s, l.entry(activation(3), write, activation(2), activation(2), activation(1), write))
	if got, _ := s.Query(nil); string(got) != "1 false,2 true,2 false" {
		t.Fatalf("applied %s, want a write at version 1, one upgrade, and a write at version 2", got)
	}
}

func TestSupportedVersionsOfStoredData(t *testing.T) {
	write := replica.Command{Data: []byte("write")}
	for name, test := range map[string]struct {
		writer, reader     [2]int // the oldest and the newest version
		commands           []replica.Command
		format             byte
		canLoad, canReplay bool
	}{
		"before activation":         {[2]int{1, 2}, [2]int{1, 1}, []replica.Command{write}, 1, true, true},
		"rollback after activation": {[2]int{1, 2}, [2]int{1, 1}, []replica.Command{write, activation(2)}, 2, false, false},
		"v1 dropped while active":   {[2]int{1, 2}, [2]int{2, 2}, []replica.Command{write}, 1, false, false},
		"v1 dropped after upgrade":  {[2]int{1, 2}, [2]int{2, 2}, []replica.Command{write, activation(2)}, 2, true, false},
		"new group":                 {[2]int{3, 3}, [2]int{3, 3}, nil, 2, true, true},
		"new group in progress":     {[2]int{3, 3}, [2]int{3, 3}, []replica.Command{activation(2)}, 2, true, true},
	} {
		t.Run(name, func(t *testing.T) {
			store := new(disk)
			open := func(v [2]int) (*apply.State, error) {
				s := apply.NewForGroup(&durableTape{disk: store}, 1, contract.Versions{Oldest: v[0], Newest: v[1]})
				t.Cleanup(func() { _ = s.Close() })
				found, err := s.Open("")
				if !found {
					s.Init(beginning, nil)
				}
				return s, err
			}
			entry := (&log{index: beginning.Index}).entry(test.commands...)
			writer, err := open(test.writer)
			must(t, err)
			var snapshot, restored bytes.Buffer
			must(t, errors.Join(writer.ApplyEntry(entry, nil, nil), writer.Commit(), writer.Capture(nil).Write(&snapshot), writer.Close()))
			must(t, apply.CopyForNew(&restored, &snapshot, writer.Index(), beginning.Members, 1))
			if format := restored.Bytes()[0]; format != test.format {
				t.Errorf("snapshot format %d, want %d", format, test.format)
			}

			reader, err := open(test.reader)
			check := func(what string, err error, isSupported bool) {
				isLoaded := err == nil && reader.ServiceVersion() == writer.ServiceVersion()
				isRejected := errors.Is(err, apply.ErrOtherVersion) && !errors.Is(err, contract.ErrCorrupt) &&
					errcode.Of(err) == errcode.IncompatibleBinary
				if isLoaded != isSupported || isRejected == isSupported {
					t.Errorf("%s: unexpected service version %d or error %v", what, reader.ServiceVersion(), err)
				}
			}
			check("on-disk state", err, test.canLoad)
			reader.Init(beginning, nil)
			check("log", reader.ApplyEntry(entry, nil, nil), test.canReplay)
			check("snapshot", reader.Restore(writer.Position(), &restored), test.canLoad)
		})
	}
}

func TestUnknownSnapshotTagReturnsErrOtherVersion(t *testing.T) {
	s, _ := initializedState(&tape{})
	var snapshot bytes.Buffer
	must(t, s.Snapshot(&snapshot))
	snapshot.Bytes()[0] = 2
	snapshot.Write([]byte{1, 0, 0, 0, 99})
	if err := s.Restore(s.Position(), &snapshot); !errors.Is(err, apply.ErrOtherVersion) {
		t.Fatal(err)
	}
}
