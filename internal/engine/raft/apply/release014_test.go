package apply_test

import (
	"bytes"
	"encoding/json"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/idempotency"
	"github.com/connectraft/connect/internal/engine/raft/apply"
)

// The golden files are those of release 0.14. Never regenerate them.
//
// The first entry activates format level 14, and has Ann's keyed writes a, b, -c and d, of which -c
// fails. Six minutes later, she sends e in an envelope that keeps two responses and four keys. The
// snapshot and the on-disk records hold the resulting state.
func TestRelease014EvictedResponses(t *testing.T) {
	golden := func(name string) []byte {
		content, err := os.ReadFile("testdata/release-0.14/" + name)
		must(t, err)
		return content
	}
	written := &disk{}
	replayed, l := initializedState(newEcho(written))
	for _, name := range []string{"keys.entry", "responses.entry"} {
		run(t, replayed, l.next(pb.EntryNormal, golden(name)))
		must(t, replayed.Commit())
	}
	var records map[string][]byte
	must(t, json.Unmarshal(golden("records.json"), &records))
	if !reflect.DeepEqual(written.records, records) {
		t.Errorf("the replay has written the records %q, want %q", written.records, records)
	}

	fromSnapshot := apply.New(newEcho(&disk{}))
	must(t, fromSnapshot.Restore(replayed.Position(), bytes.NewReader(golden("snapshot"))))
	fromRecords := apply.New(newEcho(&disk{state: written.state, records: records}))
	_, err := fromRecords.Open("")
	must(t, err)

	large := keyed(6, "-"+strings.Repeat("x", 64<<10), 0)
	retries := l.entry(keyed(1, "other arguments", 0), keyed(2, "b", 0), keyed(3, "-c", 0),
		keyed(4, "d", 0), large, large)
	want := []answer{
		{text: "other arguments"},
		{refusal: idempotency.ErrResponseGone},
		{refusal: idempotency.ErrFailureGone},
		{text: "d"},
		{text: string(large.Data)},
		{refusal: idempotency.ErrFailureGone},
	}
	states := map[string]*apply.State{"log": replayed, "snapshot": fromSnapshot, "records": fromRecords}
	for source, s := range states {
		var again bytes.Buffer
		must(t, s.Snapshot(&again))
		if !bytes.Equal(again.Bytes(), golden("snapshot")) {
			t.Errorf("%s: the state differs from the snapshot", source)
		}
		if got := run(t, s, retries); !slices.Equal(got, want) {
			t.Errorf("%s: the retries returned %.60v, want %.60v", source, got, want)
		}
	}
}
