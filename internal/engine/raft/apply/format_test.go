package apply_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"reflect"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/replica"
	"github.com/connectraft/connect/internal/engine/rollout"
)

// leveledTape implements contract.Leveled.
type leveledTape struct {
	durableTape
	level int
}

func (m *leveledTape) SetFormat(level int) { m.level = level }
func (m *leveledTape) Format() int         { return m.level }

func TestLevel14LogSnapshotAndRecords(t *testing.T) { checkGoldenLevel(t, 14) }
func TestLevel15LogSnapshotAndRecords(t *testing.T) { checkGoldenLevel(t, 15) }

// checkGoldenLevel reads the golden files with the activation of a level and one write, and those
// of the resulting state.
func checkGoldenLevel(t *testing.T, level int) {
	golden := func(name string) []byte {
		content, err := os.ReadFile(fmt.Sprintf("testdata/level-%d/%s", level, name))
		must(t, err)
		return content
	}
	written := &disk{}
	machine := &leveledTape{durableTape: durableTape{disk: written}, level: level}
	replayed, l := initializedState(machine)
	if machine.level != 6 {
		t.Errorf("the machine has level %d before the activation, want 6", machine.level)
	}

	run(t, replayed, l.next(pb.EntryNormal, golden("format.entry")))
	lower := replica.Command{System: true, Data: apply.ActivateFormat(rollout.Format06)}
	run(t, replayed, l.entry(lower)) // a lower level changes nothing
	must(t, replayed.Commit())
	var records map[string][]byte
	must(t, json.Unmarshal(golden("records.json"), &records))
	if !reflect.DeepEqual(written.records, records) || machine.level != level {
		t.Errorf("got level %d and the records %q, want %d and %q",
			machine.level, written.records, level, records)
	}

	snapshot := golden("snapshot")
	for source, load := range map[string]func(*apply.State) error{
		"snapshot": func(s *apply.State) error {
			return s.Restore(replayed.Position(), bytes.NewReader(snapshot))
		},
		"records": func(s *apply.State) error { _, err := s.Open(""); return err },
	} {
		stored := &disk{state: written.state, records: records}
		machine := &leveledTape{durableTape: durableTape{disk: stored}}
		s := apply.New(machine)
		must(t, load(s))
		if s.Format() != rollout.Format(level) || machine.level != level {
			t.Errorf("%s: the state has level %v, and its machine %d", source, s.Format(), machine.level)
		}

		var again bytes.Buffer
		must(t, s.Snapshot(&again))
		if !bytes.Equal(again.Bytes(), snapshot) {
			t.Errorf("%s: the state differs from the snapshot", source)
		}
	}
}

// A group that gets level 14 and then 15 before its first write can still get shards.
func TestActivationsDoNotStartReplicatedTime(t *testing.T) {
	s, l := initializedState(&tape{})
	for _, f := range []rollout.Format{rollout.PreviousFormat, rollout.NewestFormat} {
		run(t, s, l.entry(replica.Command{System: true, Data: apply.ActivateFormat(f)}))
		if s.Format() != f || s.Position().Clock != 0 {
			t.Errorf("got level %d at time %d, want %d at 0", s.Format(), s.Position().Clock, f)
		}
	}
}
