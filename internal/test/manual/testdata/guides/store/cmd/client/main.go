package main

import (
	"context"
	"errors"
	"fmt"
	"log"

	"github.com/connectraft/connect/client"

	"store/kv"
)

func main() {
	c, err := client.Open(client.Options{Addresses: []string{"127.0.0.1:7001", "127.0.0.1:7002", "127.0.0.1:7003"}})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	ctx := context.Background()
	store := client.For[kv.Command, string](c) // the command and result types of Apply

	old, err := store.Apply(ctx, kv.Command{Op: "put", Key: "color", Value: "blue"})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("the color was", old)

	size, err := store.Query(ctx, kv.Command{Key: "size"})
	switch {
	case errors.Is(err, kv.ErrMissing):
		fmt.Println("there is no size")
	case err != nil:
		log.Fatal(err)
	default:
		fmt.Println("the size is", size)
	}
}
