package apply_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"os"
	"reflect"
	"slices"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/rollout"
)

// release06 reads a golden file that commit 8c8170e7 has written. Never regenerate these files.
func release06(t *testing.T, name string) []byte {
	t.Helper()
	content, err := os.ReadFile("testdata/release-0.6/" + name)
	must(t, err)
	return content
}

// tapeWithRules declares rules for service version 2.
type tapeWithRules struct {
	durableTape
	rules string
}

func (m *tapeWithRules) SetVersion(int)    {}
func (m *tapeWithRules) IsTemporary() bool { return false }

func (m *tapeWithRules) Rules(version int) string {
	if version < 2 {
		return ""
	}
	return m.rules
}

// Loading the log, snapshot or on-disk records of release 0.6 must produce the same state.
// The log activates format level 6, and service version 2 with atomic writes. Ann then sends the keyed writes a, b and c, and opens three
// sessions. Six minutes later, she sends d and opens a session, in retention envelopes that keep two keys and one session.
// The snapshot and the on-disk records hold the resulting state.
func TestRelease06LogSnapshotAndRecords(t *testing.T) {
	const rules = "atomic writes"
	written := &disk{}
	replayed, l := initializedState(&tapeWithRules{durableTape{disk: written}, rules})
	for _, name := range []string{"format", "rules", "tables", "retention"} {
		run(t, replayed, l.next(pb.EntryNormal, release06(t, name+".entry")))
		if got := replayed.Format(); got != rollout.Format06 {
			t.Fatalf("Format() = %v after entry %q, want Format06", got, name)
		}
	}
	must(t, replayed.Commit())
	var records map[string][]byte
	must(t, json.Unmarshal(release06(t, "records.json"), &records))
	if !reflect.DeepEqual(written.records, records) {
		t.Errorf("the replay has written the records %q, want %q", written.records, records)
	}

	snapshot := release06(t, "snapshot")
	newState := func(rules string) *apply.State {
		return apply.New(&tapeWithRules{durableTape{disk: &disk{state: written.state, records: records}}, rules})
	}
	states := map[string]*apply.State{"log": replayed}
	for source, load := range map[string]func(*apply.State) error{
		"snapshot": func(s *apply.State) error { return s.Restore(replayed.Position(), bytes.NewReader(snapshot)) },
		"records":  func(s *apply.State) error { _, err := s.Open(""); return err },
	} {
		if err := load(newState("")); !errors.Is(err, apply.ErrOtherVersion) {
			t.Errorf("%s: a binary without the rules got %v, want ErrOtherVersion", source, err)
		}
		states[source] = newState(rules)
		must(t, load(states[source]))
	}

	retry := l.entry(prepared(replayed, noLimit, ann, keyed(3, "c", 0)), prepared(replayed, noLimit, ann, keyed(1, "a", 0)))
	for source, s := range states {
		var again bytes.Buffer
		must(t, s.Snapshot(&again))
		if !bytes.Equal(again.Bytes(), snapshot) {
			t.Errorf("%s: the state differs from the snapshot", source)
		}
		if sessions, _ := s.Sessions(); sessions != 1 || s.Format() != rollout.Format06 || s.ServiceVersion() != 2 {
			t.Errorf("%s: got %d sessions, format %v, version %d; want 1, Format06, 2", source, sessions, s.Format(), s.ServiceVersion())
		}
		// The key of c is retained, and that of a was evicted.
		if got, want := run(t, s, retry), []answer{{text: "4:c"}, {text: "6:a"}}; !slices.Equal(got, want) {
			t.Errorf("%s: the retries returned %v, want %v", source, got, want)
		}
	}
}
