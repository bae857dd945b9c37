package adminport

import (
	"testing"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/request/backend"
)

// Simultaneous leader changes in many groups, or repeated slow stages, must not evict all other events.
func TestSimilarEventsAreCoalesced(t *testing.T) {
	t.Parallel()
	r := newRecorder(backend.New(config.Default(), nil, 0, nil))
	at := time.Now()
	r.record(&node.Event{Time: at, Kind: node.DiskFull})
	for i := range 1000 {
		r.record(&node.Event{Time: at.Add(time.Duration(i) * time.Millisecond), Kind: node.LeaderChanged,
			Group: uint64(i + 1), Peer: 2})
		took := time.Duration(1000-i) * time.Millisecond
		r.record(&node.Event{Time: at.Add(time.Duration(i) * 20 * time.Millisecond), Kind: node.SlowStage, Took: took,
			Detail: node.StageLog})
	}
	r.record(&node.Event{Time: at.Add(time.Minute), Kind: node.LeaderChanged, Group: 1, Peer: 2})
	events := r.report().Events
	if len(events) != 4 {
		t.Fatalf("got %d events, want 4: %+v", len(events), events)
	}
	if e := events[1]; e.Kind != "leader_changed" || e.Group != 1000 || e.More != 999 {
		t.Errorf("got %+v, want the last leader change and 999 more", e)
	}
	if e := events[2]; e.Took != time.Second || e.More != 999 || !e.Time.Equal(at.Add(999*20*time.Millisecond)) {
		t.Errorf("got %+v, want the latest time and the longest duration", e)
	}
}

// The new leader fails soon after its election. Zero means that there is no leader.
func TestLastEventNamesNoDeadLeader(t *testing.T) {
	t.Parallel()
	r := newRecorder(backend.New(config.Default(), nil, 0, nil))
	at := time.Now()
	for _, leader := range []uint64{1, 0, 2, 0, 1} {
		at = at.Add(time.Second)
		r.record(&node.Event{Time: at, Kind: node.LeaderChanged, Group: 1, Peer: leader})

		events := r.report().Events
		if last := events[len(events)-1]; last.Peer != leader || !last.Time.Equal(at) {
			t.Errorf("last event = %+v, want the change to leader %d", last, leader)
		}
	}
}
