package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/connectraft/connect/client"

	"booking/seats"
)

func main() {
	c, err := client.Open(client.Options{Addresses: []string{"127.0.0.1:7001", "127.0.0.1:7002", "127.0.0.1:7003"}})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	hold, err := seats.Reserve.Call(context.Background(), c, seats.ReserveArgs{Seat: "1A", Who: "bob", For: time.Hour})
	switch {
	case errors.Is(err, seats.ErrTaken):
		fmt.Println("taken by", hold.Who)
	case err != nil:
		log.Fatal(err)
	default:
		fmt.Println("held until", hold.Until)
	}
}
