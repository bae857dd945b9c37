package server_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/server"
)

// The node applies a transaction faster than its clients read the messages. The messages fit in the budget only if clients share them.
func TestBurstDisconnectsNoHealthyClient(t *testing.T) {
	onRadio(t, 1<<20, func(t *testing.T, cfg *config.Config, _ *server.Server) {
		const clients, count = 100, 200
		var subscribers []*rawClient
		for range clients {
			subscribers = append(subscribers, subscriber(t, cfg, "a"))
		}
		all, p := dial(t, cfg), dial(t, cfg)
		all.expectFlat("psubscribe *", "*3|psubscribe|*|:1")
		var burst strings.Builder
		for i := range count {
			fmt.Fprintf(&burst, "publish a %d\npublish b %[1]d\n", i)
		}
		p.send("multi\n" + burst.String() + "exec\n")
		for i := range count {
			for _, c := range subscribers {
				c.expectFlat("", fmt.Sprint("*3|message|a|", i))
			}
			all.expectFlat("", fmt.Sprint("*4|pmessage|*|a|", i), fmt.Sprint("*4|pmessage|*|b|", i))
		}
		expectInfo(t, cfg, fmt.Sprint("pubsub_and_tracking_bytes:", (clients+1)*385)) // only the subscriptions remain
	})
}
