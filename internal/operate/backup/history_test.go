package backup_test

import (
	"errors"
	"testing"

	"github.com/connectraft/connect/internal/operate/backup"
)

func TestHistory(t *testing.T) {
	t.Parallel()
	header := func(cluster, generation string, incarnations map[uint64]uint64) *backup.Header {
		return &backup.Header{Cluster: cluster, Generation: generation, Incarnations: incarnations}
	}
	after := func(applied, member uint64) *backup.Header {
		h := header("shop", "", map[uint64]uint64{member: 10 * member})
		h.Applied = applied
		return h
	}
	first := header("shop", "", map[uint64]uint64{1: 10, 2: 20})
	first.Applied = 80
	for _, test := range []struct {
		name            string
		next            *backup.Header
		wantOK, isReset bool
	}{
		{"the same members", header("shop", "", map[uint64]uint64{1: 10, 2: 20}), true, false},
		{"a replaced member", header("shop", "", map[uint64]uint64{1: 10, 3: 30}), true, false},
		{"a release that reports no incarnations", header("shop", "", nil), true, false},
		{"a new node with the ID of a removed one", header("shop", "", map[uint64]uint64{1: 10, 2: 21}), true, false},
		{"other data directories", header("shop", "", map[uint64]uint64{1: 11, 2: 21, 3: 30}), false, true},
		{"another data directory, other members unknown", header("shop", "", map[uint64]uint64{2: 21}), false, true},
		{"only new members", after(90, 3), true, false},
		{"only new members, with a reset log", after(4, 3), false, true},
		{"another cluster", header("bank", "", map[uint64]uint64{1: 10}), false, false},
		{"a restored cluster", header("shop", "20261222063105-0123456789abcdef", map[uint64]uint64{1: 11}), false, false},
	} {
		var h backup.History
		if err := h.Add(first); err != nil {
			t.Fatal(err)
		}
		err := h.Add(test.next)
		if err == nil != test.wantOK || errors.Is(err, backup.ErrHistoryReset) != test.isReset {
			t.Errorf("%s: unexpected result of Add: %v", test.name, err)
		}
		if err := h.Add(first); err != nil {
			t.Errorf("%s: adding the first header again: %v", test.name, err)
		}
	}
}

// Every member has a different data directory than in the previous backup. Either they rejoined one by one, or they
// bootstrapped an empty cluster whose log has since grown past the old one.
func TestHistoryWithNewDisks(t *testing.T) {
	t.Parallel()
	for changed, want := range map[uint64]error{120: nil, 3: backup.ErrHistoryReset} {
		var h backup.History
		err := errors.Join(h.Add(&backup.Header{Incarnations: map[uint64]uint64{1: 10, 2: 20}, Applied: 80, MembersChanged: 3}),
			h.Add(&backup.Header{Incarnations: map[uint64]uint64{1: 11, 2: 21}, Applied: 200, MembersChanged: changed}))
		if !errors.Is(err, want) {
			t.Errorf("last membership change at index %d: got %v, want %v", changed, err, want)
		}
	}
}

func TestCheckedFileWithoutUUIDConfirmsHistory(t *testing.T) {
	t.Parallel()
	var h backup.History
	checked := backup.Header{Incarnations: map[uint64]uint64{1: 10}}
	if err := h.Add(&backup.Header{UUID: "a", Incarnations: checked.Incarnations}); err != nil || !checked.Confirms(1, &h) {
		t.Errorf("Confirms = false for a header without a UUID, or Add failed: %v", err)
	}
}
