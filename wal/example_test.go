package wal_test

import (
	"fmt"
	"log"
	"os"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/wal"
)

// Persist the hard state and an entry of group 1 atomically, and read them back.
func Example() {
	dir, err := os.MkdirTemp("", "example")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	l, err := wal.Open(wal.Options{Dir: dir, Identity: wal.Identity{ClusterID: "example", NodeID: 1}, SegmentBytes: 1 << 20})
	if err != nil {
		log.Fatal(err)
	}
	defer l.Close()

	update := wal.Update{
		Group:   1,
		State:   &wal.State{Term: 1, Vote: 1},
		Entries: []*raftpb.Entry{{Index: new(uint64(1)), Term: new(uint64(1)), Data: []byte("hello")}},
	}
	if err := l.Append([]wal.Update{update}, true); err != nil {
		log.Fatal(err)
	}

	g := l.Group(1)
	entries, err := g.Entries(g.FirstIndex(), g.LastIndex()+1, 1<<20)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%+v %s\n", g.State(), entries[0].Data)
	// Output: {Term:1 Vote:1 Commit:0} hello
}
