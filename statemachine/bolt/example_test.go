package bolt_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"go.etcd.io/bbolt"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/bolt"
)

// A service with its state in bbolt hands out ticket numbers, and continues after a restart.
func Example() {
	next := statemachine.Write("next", func(tx *bbolt.Tx, _ statemachine.Meta, _ struct{}) (uint64, error) {
		return tx.Bucket([]byte("tickets")).NextSequence()
	})

	dir, err := os.MkdirTemp("", "example")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	cfg := config.Default()
	cfg.Cluster.ID, cfg.Node, cfg.Log.Segment = "example", config.Node{ID: 1, Data: dir}, 2<<20
	cfg.Members = []config.Member{{ID: 1, Peer: "127.0.0.1:0", Client: "127.0.0.1:0", Admin: "127.0.0.1:0"}}
	cfg.Raft.Tick = 10 * time.Millisecond // a restarted node waits for 10 to 20 ticks before it campaigns
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()

	for range 2 {
		s, err := server.Open(cfg, server.OnDisk(bolt.Buckets("tickets"), next), nil)
		if err != nil {
			log.Fatal(err)
		}
		if err := s.WaitReady(ctx); err != nil {
			log.Fatal(err)
		}
		fmt.Println(next.Call(ctx, s, struct{}{}))
		if err := s.Close(); err != nil {
			log.Fatal(err)
		}
	}
	// Output:
	// 1 <nil>
	// 2 <nil>
}
