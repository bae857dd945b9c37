package apply_test

import (
	"bytes"
	"os"
	"testing"

	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/replica"
	"github.com/connectraft/connect/internal/engine/rollout"
)

func TestResumedGeneration(t *testing.T) {
	written := &disk{}
	s, l := initializedState(&durableTape{disk: written})
	for _, step := range []struct {
		command       []byte
		encoded, want string
	}{
		{apply.ActivateFormat15("first"), "\x0cfirst", "first"},
		{apply.ActivateFormat15("second"), "\x0csecond", "first"}, // as in connect upgrade finalize
		{apply.Resume("second"), "\x0bsecond", "second"},
	} {
		run(t, s, l.entry(replica.Command{System: true, Data: step.command}))
		must(t, s.Commit())
		if string(step.command) != step.encoded || s.Resumed() != step.want || s.Format() != rollout.Format15 {
			t.Fatalf("after %q: got %q at level %d, want %q", step.command, s.Resumed(), s.Format(), step.want)
		}
	}

	var snapshot bytes.Buffer
	must(t, s.Snapshot(&snapshot))
	golden, err := os.ReadFile("testdata/level-15/resumed.snapshot")
	must(t, err)
	if !bytes.Equal(snapshot.Bytes(), golden) || string(written.records["resumed"]) != "second" {
		t.Errorf("got the snapshot %q and the records %q", snapshot.Bytes(), written.records)
	}

	restored, opened := apply.New(&durableTape{disk: &disk{}}), apply.New(&durableTape{disk: written})
	must(t, restored.Restore(s.Position(), bytes.NewReader(golden)))
	_, err = opened.Open("")
	must(t, err)
	if restored.Resumed() != "second" || opened.Resumed() != "second" {
		t.Errorf("got %q from the snapshot, and %q from the records", restored.Resumed(), opened.Resumed())
	}
}
