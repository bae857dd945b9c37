package statestore

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/state/adapter"
	"github.com/connectraft/connect/statemachine"
)

// closeRecorder is an on-disk state machine that implements only Close.
type closeRecorder struct {
	statemachine.Machine
	statemachine.Durable
	closed bool
}

func (m *closeRecorder) Close() error {
	m.closed = true
	return nil
}

// A state whose directory cannot be made was never opened, so there is nothing to close.
func TestStateThatWasNotOpenedIsNotClosed(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	machine := new(closeRecorder)
	s := Store{state: apply.New(adapter.New(machine)), dir: filepath.Join(file, "6")}
	if _, err := s.Open(); err == nil {
		t.Fatal("a directory was made in a file")
	}
	if err := s.Close(); err != nil || machine.closed {
		t.Errorf("the machine is closed without having been opened: %v", err)
	}
}
