package snap_test

import (
	"fmt"
	"io"
	"log"
	"os"

	"github.com/connectraft/connect/snap"
)

// Save a snapshot of group 1, and load the newest one.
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

	w, err := store.Create(snap.Meta{Group: 1, Index: 42, Term: 3})
	if err != nil {
		log.Fatal(err)
	}
	if _, err := io.WriteString(w, "the state"); err != nil {
		log.Fatal(err)
	}
	if _, err := w.Commit(); err != nil {
		log.Fatal(err)
	}

	newest := store.List(1)[0]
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
