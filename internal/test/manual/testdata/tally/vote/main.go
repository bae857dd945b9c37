// The README shows this file, and TestReadme builds it in a module named tally.
package main

import (
	"context"
	"fmt"
	"log"

	"github.com/connectraft/connect/client"

	"tally/ballot"
)

func main() {
	c, err := client.Open(client.Options{Addresses: []string{"127.0.0.1:7001", "127.0.0.1:7002", "127.0.0.1:7003"}})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close()

	tally := client.For[ballot.Vote, int](c) // the command and result types of Apply
	votes, err := tally.Apply(context.Background(), ballot.Vote{Name: "ann"})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(votes)
}
