// Watch prints the settings of example/settings that match a prefix, at startup and whenever they change. With -every it prints
// each individual change instead.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"strings"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/example/settings/settings"
	"github.com/connectraft/connect/statemachine"
)

func main() {
	nodes := flag.String("nodes", "127.0.0.1:7001,127.0.0.1:7002,127.0.0.1:7003", "client `addresses` of the nodes")
	prefix := flag.String("prefix", "", "print only the keys that start with this `text`")
	every := flag.Bool("every", false, "print each change from now on")
	flag.Parse()
	c, err := client.Open(client.Options{Addresses: strings.Split(*nodes, ",")})
	if err != nil {
		log.Fatal(err)
	}
	if *every {
		log.Fatal(printChanges(context.Background(), c, *prefix))
	}
	log.Fatal(printSettings(context.Background(), c, *prefix))
}

func printSettings(ctx context.Context, c *client.Client, prefix string) error {
	for list, err := range settings.List.Watch(ctx, c, settings.ListArgs{Prefix: prefix}) {
		switch {
		case err == nil:
			fmt.Printf("%+v\n", list)
		case errors.Is(err, statemachine.ErrUnconfirmed), errors.Is(err, statemachine.ErrHistoryReset):
			log.Print(err) // keep the last settings; the watch resumes when the cluster recovers
		default:
			return err
		}
	}
	return ctx.Err()
}

func printChanges(ctx context.Context, c *client.Client, prefix string) error {
	for event, err := range settings.Feed.Events(ctx, c, statemachine.FeedArgs{After: statemachine.FeedEnd}) {
		if err != nil {
			return err
		}
		if strings.HasPrefix(event.Data.Key, prefix) {
			fmt.Printf("%+v\n", event.Data)
		}
	}
	return nil
}
