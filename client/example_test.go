package client_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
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
	case errors.Is(err, client.ErrUnavailable), errors.Is(err, client.ErrRefused),
		errors.Is(err, client.ErrTooLarge), errors.Is(err, client.ErrClosed):
		fmt.Println("not applied:", err)
	default:
		fmt.Println("the service returned an error:", err)
	}
}

// The files come from "connect cert" and "connect user add".
func ExampleOpen_tls() {
	c, err := client.Open(client.Options{
		Addresses: []string{"10.0.0.1:7001", "10.0.0.2:7001", "10.0.0.3:7001"},
		CAFile:    "certs/ca.crt",
		CertFile:  "certs/client.crt", // only if tls.clients is "mutual"
		KeyFile:   "certs/client.key",
		TokenFile: "worker.token", // only if the cluster has users
	})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()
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

// startExampleCluster runs a service on one node in this process, and returns a client of it.
func startExampleCluster(service server.Service) (c *client.Client, stop func()) {
	dir, err := os.MkdirTemp("", "example")
	if err != nil {
		log.Fatal(err)
	}
	cfg := config.Default()
	cfg.Cluster.ID, cfg.Node = "example", config.Node{ID: 1, Data: dir}
	cfg.Raft.Tick, cfg.Log.Segment = 10*time.Millisecond, 2<<20 // for a fast start
	cfg.Members = []config.Member{{ID: 1, Peer: "127.0.0.1:0", Client: "127.0.0.1:0", Admin: "127.0.0.1:0"}}
	s, err := server.Open(cfg, service, nil)
	if err != nil {
		log.Fatal(err)
	}
	c, err = client.Open(client.Options{Addresses: []string{s.ClientAddr().String()}, Timeout: time.Minute})
	if err != nil {
		log.Fatal(err)
	}
	return c, func() {
		if err := errors.Join(c.Close(), s.Close(), os.RemoveAll(dir)); err != nil {
			log.Fatal(err)
		}
	}
}

// A client writes and watches.
func Example() {
	c, stop := startExampleCluster(server.Typed(seats.New, seats.Reserve, seats.Holder))
	defer stop()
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

// Sum is a statemachine.StateMachine[int, int].
type Sum struct{ total int }

func newSum() *Sum { return new(Sum) }

func (s *Sum) Apply(_ statemachine.Meta, n int) (int, error) {
	s.total += n
	return s.total, nil
}
func (s *Sum) Query(int) (int, error)     { return s.total, nil }
func (s *Sum) Snapshot(w io.Writer) error { return json.NewEncoder(w).Encode(s.total) }
func (s *Sum) Restore(r io.Reader) error  { return json.NewDecoder(r).Decode(&s.total) }

func ExampleMachine() {
	c, stop := startExampleCluster(server.New(newSum))
	defer stop()
	ctx := context.Background()

	sum := client.For[int, int](c)
	fmt.Println(sum.Apply(ctx, 2))
	fmt.Println(sum.Apply(ctx, 3))
	fmt.Println(sum.Query(ctx, 0))
	// Output:
	// 2 <nil>
	// 5 <nil>
	// 5 <nil>
}

func ExampleClient() {
	c, stop := startExampleCluster(server.Typed(seats.New, seats.Reserve, seats.Holder))
	defer stop()

	hold, err := seats.Reserve.Call(context.Background(), c, seats.ReserveArgs{Seat: "1A", Who: "ann", For: time.Hour})
	fmt.Println(hold.Who, err)
	// Output: ann <nil>
}

// A Group sends commands to one Raft group. Group 1 always exists.
func ExampleGroup() {
	c, stop := startExampleCluster(server.New(newSum))
	defer stop()

	fmt.Println(client.For[int, int](c.Group(1)).Apply(context.Background(), 2))
	// Output: 2 <nil>
}

// AtLeast reads your own write from any node, without a round trip to the leader.
func ExampleReadLevel() {
	c, stop := startExampleCluster(server.New(newSum))
	defer stop()
	ctx := context.Background()

	written, err := c.Write(ctx, client.Command("apply", "2"))
	if err != nil {
		log.Fatal(err)
	}
	reader := c.Group(1).At(client.AtLeast(written.Index))
	fmt.Println(client.For[int, int](reader).Query(ctx, 0))
	// Output: 2 <nil>
}

// A Lease read is linearizable without a round trip to a quorum.
func ExampleGroup_At() {
	c, stop := startExampleCluster(server.Typed(seats.New, seats.Reserve, seats.Holder))
	defer stop()
	ctx := context.Background()

	if _, err := seats.Reserve.Call(ctx, c, seats.ReserveArgs{Seat: "1A", Who: "ann", For: time.Hour}); err != nil {
		log.Fatal(err)
	}
	hold, err := seats.Holder.Call(ctx, c.Group(1).At(client.Lease), "1A")
	fmt.Println(hold.Who, err)
	// Output: ann <nil>
}

// A Client manages sessions for typed commands itself, but you can also use your own.
func ExampleSession_typed() {
	c, stop := startExampleCluster(server.New(newSum))
	defer stop()
	ctx := context.Background()

	session, err := c.OpenSession(ctx)
	if err != nil {
		log.Fatal(err)
	}
	defer session.Close(ctx)
	fmt.Println(client.For[int, int](session).Apply(ctx, 2))
	// Output: 2 <nil>
}
