package snap_test

import (
	"fmt"
	"io"
	"log"
	"os"
	"slices"

	"github.com/connectraft/connect/snap"
)

// Save two snapshots of group 1, and load the newest one that is not above the WAL's commit index.
func Example() {
	dir, err := os.MkdirTemp("", "example")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	store, err := snap.Open(dir, snap.Options{})
	if err != nil {
		log.Fatal(err)
	}
	defer store.Close()

	for _, index := range []uint64{42, 90} {
		w, err := store.Create(snap.Meta{Group: 1, Index: index, Term: 3})
		if err != nil {
			log.Fatal(err)
		}
		if _, err := io.WriteString(w, "the state"); err != nil {
			log.Fatal(err)
		}
		if _, err := w.Commit(); err != nil {
			log.Fatal(err)
		}
	}

	// A crash can come after a snapshot is saved and before the WAL records it. etcd-raft panics if it starts from that snapshot.
	const commit = 50          // from the WAL: Log.Group(1).State().Commit
	snapshots := store.List(1) // newest first
	i := slices.IndexFunc(snapshots, func(m snap.Manifest) bool { return m.Index <= commit })
	if i < 0 {
		return // replay the whole log
	}

	newest := snapshots[i]
	r, err := store.Load(newest.Group, newest.Index)
	if err != nil {
		log.Fatal(err)
	}
	defer r.Close()
	state, err := io.ReadAll(r)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("index %d: %s\n", newest.Index, state)
	// Output: index 42: the state
}
