package client_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/example/seats/seats"
	"github.com/connectraft/connect/statemachine"
)

// A typed command is called with its types. An error of the service is what the service has declared.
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

// One goroutine can have many commands under way.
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

// A write ends in one of three ways, and the error says which. What the service says to one that was
// applied, its own errors too, is in the answer.
func Example() {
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

// In a session nothing is left open: what the cluster does not answer is sent again, and applied once.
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

// A read is followed until its context ends, whichever nodes fail meanwhile.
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
