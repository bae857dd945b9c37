package statemachine_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// Version 1 stores a balance in dollars, and version 2 in cents. The second program replays the first deposit with the old
// behavior, and converts the state when it activates version 2.
func ExampleUpgrade() {
	type Account struct{ Balance int }
	newAccount := func() *Account { return new(Account) }
	deposit := statemachine.Write("deposit", func(a *Account, meta statemachine.Meta, dollars int) (int, error) {
		if meta.Version >= 2 {
			a.Balance += 100 * dollars
		} else {
			a.Balance += dollars
		}
		return a.Balance, nil
	})
	toCents := statemachine.Upgrade(2, func(a *Account, _ statemachine.Meta) error {
		a.Balance *= 100
		return nil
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

	run := func(version int, service server.Service) {
		s, err := server.Open(cfg, service, nil)
		if err != nil {
			log.Fatal(err)
		}
		defer s.Close()
		if err := s.WaitReady(ctx); err != nil {
			log.Fatal(err)
		}

		for ctx.Err() == nil && s.Node().Group(1).Status().ServiceVersion < version { // the activation is asynchronous
			time.Sleep(10 * time.Millisecond)
		}
		fmt.Println(deposit.Call(ctx, s, 3))
	}
	run(1, server.Typed(newAccount, deposit))
	run(2, server.Typed(newAccount, deposit, toCents))
	// Output:
	// 3 <nil>
	// 600 <nil>
}
