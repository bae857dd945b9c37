package client_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/example/seats/seats"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// A typed command returns the response type and the errors that the service declares.
func ExampleClient_Call() {
	c, err := client.Open(client.Options{Addresses: []string{"127.0.0.1:7001", "127.0.0.1:7002"}})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	hold, err := seats.Reserve.Call(context.Background(), c, seats.ReserveArgs{Seat: "1A", Who: "ann", For: time.Minute})
	switch {
	case err == nil:
		fmt.Println("held until", hold.Until)
	case errors.Is(err, seats.ErrTaken):
		fmt.Println("taken by", hold.Who)
	case errors.Is(err, client.ErrUnknown):
		fmt.Println("it may have been applied:", err)
	default:
		fmt.Println("not applied:", err)
	}
}

// One goroutine can have many commands in flight.
func ExampleClient_Start() {
	ctx := context.Background()
	c, err := client.Open(client.Options{Addresses: []string{"127.0.0.1:7001", "127.0.0.1:7002"}})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	var waits []func(context.Context) (seats.Hold, error)
	for _, seat := range []string{"1A", "1B", "1C"} {
		waits = append(waits, seats.Reserve.Start(ctx, c, seats.ReserveArgs{Seat: seat, Who: "ann", For: time.Minute}))
	}
	for _, wait := range waits {
		if _, err := wait(ctx); err != nil {
			log.Print(err)
		}
	}
}

// The error of a write states its outcome. An error of the service is part of the response: that write was applied.
func ExampleClient_Write() {
	c, err := client.Open(client.Options{Addresses: []string{"127.0.0.1:7001", "127.0.0.1:7002"}})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	result, err := c.Write(context.Background(), client.Command("incr"))
	switch {
	case err == nil && result.Answer[0] == '-':
		fmt.Printf("the service refuses: %s", result.Answer[1:])
	case err == nil:
		fmt.Printf("applied at log index %d: %s", result.Index, result.Answer)
	case errors.Is(err, client.ErrUnknown):
		fmt.Println("it may have been applied:", err)
	default:
		fmt.Println("not applied:", err)
	}
}

// A session retries a write until it gets a response, and the write is applied only once.
func ExampleSession() {
	c, err := client.Open(client.Options{Addresses: []string{"127.0.0.1:7001", "127.0.0.1:7002"}})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	session, err := c.OpenSession(context.Background())
	if err != nil {
		log.Fatal(err)
	}
	defer session.Close(context.Background())
	result, err := session.Do(context.Background(), client.Command("incr"))
	if err != nil {
		log.Fatal(err)
	}
	read, err := c.Group(1).Read(context.Background(), client.Command("get"),
		client.AtLeast(result.Index)) // one's own write, from any node
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("incremented to %s, read %s", result.Answer, read.Answer)
}

// A watch survives node failures, and lasts until its context is done.
func ExampleClient_Stream() {
	ctx := context.Background()
	c, err := client.Open(client.Options{Addresses: []string{"127.0.0.1:7001", "127.0.0.1:7002"}})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	for hold, err := range seats.Holder.Watch(ctx, c, "1A") {
		switch {
		case err == nil:
			fmt.Println("held by", hold.Who)
		case errors.Is(err, statemachine.ErrUnconfirmed):
			fmt.Println("the last answer may be out of date")
		default:
			fmt.Println(err) // the loop ends by itself if the error is final
		}
	}
}

// A client writes and watches. The cluster here is one node in the same process.
func Example() {
	dir, err := os.MkdirTemp("", "example")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	cfg := config.Default()
	cfg.Cluster.ID, cfg.Node = "example", config.Node{ID: 1, Data: dir}
	cfg.Members = []config.Member{{ID: 1, Peer: "127.0.0.1:0", Client: "127.0.0.1:0", Admin: "127.0.0.1:0"}}
	s, err := server.Open(cfg, server.Typed(seats.New, seats.Reserve, seats.Holder), nil)
	if err != nil {
		log.Fatal(err)
	}
	defer s.Close()

	c, err := client.Open(client.Options{Addresses: []string{s.ClientAddr().String()}})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for _, who := range []string{"ann", "bob"} {
		_, err := seats.Reserve.Call(ctx, c, seats.ReserveArgs{Seat: "1A", Who: who, For: time.Hour})
		fmt.Println(who, err)
	}
	for hold, err := range seats.Holder.Watch(ctx, c, "1A") {
		if errors.Is(err, statemachine.ErrUnconfirmed) {
			continue // the watch resumes when a leader is reachable
		}
		fmt.Println("held by", hold.Who, err)
		break
	}
	// Output:
	// ann <nil>
	// bob somebody else holds the seat
	// held by ann <nil>
}
