package statemachine_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/connectraft/connect/statemachine"
)

// withoutCluster takes the results of NewMachine, and returns a Caller that stands in for a client.Client.
func withoutCluster(machine statemachine.Machine, err error) *local {
	if err != nil {
		log.Fatal(err)
	}
	return &local{machine, statemachine.Meta{Time: time.Unix(1000, 0), Version: 1}}
}

func ExampleCommand() {
	type Counter struct{ Value int }
	add := statemachine.Write("add", func(c *Counter, _ statemachine.Meta, n int) (int, error) {
		c.Value += n
		return c.Value, nil
	})

	caller := withoutCluster(statemachine.NewMachine(func() *Counter { return new(Counter) }, add))
	fmt.Println(add.Call(context.Background(), caller, 2))
	// Output: 2 <nil>
}

// A snapshot copies the state of one replica to another.
func ExampleMachine() {
	ctx := context.Background()
	leader := withoutCluster(statemachine.NewMachine(newStock, sell, count))
	follower := withoutCluster(statemachine.NewMachine(newStock, sell, count))
	fmt.Println(sell.Call(ctx, leader, SellArgs{"chair", 1}))

	var snapshot bytes.Buffer
	if err := leader.machine.Snapshot(&snapshot); err != nil {
		log.Fatal(err)
	}
	if err := follower.machine.Restore(&snapshot); err != nil {
		log.Fatal(err)
	}
	fmt.Println(count.Call(ctx, follower, "chair"))
	// Output:
	// 1 <nil>
	// 1 <nil>
}

// Errors match by code, so errors.Is works in another process.
func ExampleError() {
	errTaken := statemachine.NewError("TAKEN", "the seat is taken")
	received := statemachine.ParseError("TAKEN seat 1A is taken")
	fmt.Println(received.Code(), errors.Is(received, errTaken))
	// Output: TAKEN true
}

// A Map iterates in key order, so loops over it are deterministic.
func ExampleMap() {
	var stock statemachine.Map[string, int]
	stock.Set("table", 1)
	stock.Set("chair", 4)
	for name, pieces := range stock.All() {
		fmt.Println(name, pieces)
	}
	// Output:
	// chair 4
	// table 1
}

// A composite key supports range scans by prefix.
func ExampleKey() {
	var messages statemachine.Map[statemachine.Key, string]
	messages.Set(statemachine.NewKey("lobby", 10), "bye")
	messages.Set(statemachine.NewKey("lobby", 9), "hello")
	messages.Set(statemachine.NewKey("office", 1), "lunch?")

	lobby := statemachine.NewKey("lobby")
	for _, text := range messages.Range(lobby, lobby.End()) {
		fmt.Println(text)
	}
	// Output:
	// hello
	// bye
}

func ExampleTimers() {
	type State struct {
		Online statemachine.Map[string, int]
		Expiry statemachine.Timers[string]
	}
	ping := statemachine.Write("ping", func(s *State, m statemachine.Meta, user string) (online int, err error) {
		s.Online.Set(user, s.Online.At(user)+1)
		s.Expiry.Set(user, m.Time.Add(time.Minute))
		return s.Online.Len(), nil
	})
	expire := statemachine.Timer("expire",
		func(s *State) *statemachine.Timers[string] { return &s.Expiry },
		func(s *State, _ statemachine.Meta, user string) { s.Online.Delete(user) })

	ctx := context.Background()
	caller := withoutCluster(statemachine.NewMachine(func() *State { return new(State) }, ping, expire))
	fmt.Println(ping.Call(ctx, caller, "ann"))
	fmt.Println(ping.Call(ctx, caller, "bob"))
	caller.meta.Time = caller.meta.Time.Add(time.Hour) // both timers fire before the next write
	fmt.Println(ping.Call(ctx, caller, "eve"))
	// Output:
	// 1 <nil>
	// 2 <nil>
	// 1 <nil>
}

func ExampleFeed() {
	type State struct{ Messages statemachine.Feed[string] }
	post := statemachine.Write("post", func(s *State, m statemachine.Meta, text string) (offset uint64, err error) {
		return s.Messages.Append(m, "lobby", text, statemachine.Retention{Count: 100}), nil
	})
	messages := statemachine.ReadFeed("messages", func(s *State) *statemachine.Feed[string] { return &s.Messages })

	ctx := context.Background()
	caller := withoutCluster(statemachine.NewMachine(func() *State { return new(State) }, post, messages))
	if _, err := post.Call(ctx, caller, "hello"); err != nil {
		log.Fatal(err)
	}
	page, err := messages.Call(ctx, caller, statemachine.FeedArgs{Topic: "lobby"}) // messages.Events also waits for new events
	if err != nil {
		log.Fatal(err)
	}
	for _, event := range page.Events {
		fmt.Println(event.Offset, event.Data)
	}
	// Output: 1 hello
}

// A write only queues the call. In a cluster, the leader runs the function that was passed to the effect's Bind method.
func ExampleOutbox() {
	type State struct {
		Mails statemachine.Outbox[string]
		Sent  int
	}
	signUp := statemachine.Write("signup", func(s *State, m statemachine.Meta, address string) (pending int, err error) {
		s.Mails.Add(m, address)
		return s.Mails.Len(), nil
	})
	mail := statemachine.Effect("mail",
		func(s *State) *statemachine.Outbox[string] { return &s.Mails },
		func(s *State, _ statemachine.Meta, _ string, _ struct{}, err error) {
			if err == nil {
				s.Sent++
			}
		})

	caller := withoutCluster(statemachine.NewMachine(func() *State { return new(State) }, signUp, mail))
	fmt.Println(signUp.Call(context.Background(), caller, "ann@example.com"))
	// Output: 1 <nil>
}
