package server_test

import (
	"context"
	"testing"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/test/nettest"
)

func TestClientFollows(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		b := newBoardService()
		configs := threeConfigs(t)
		serveAll(t, configs, b.service)
		c, _ := client.Open(client.Options{Addresses: []string{configs[0].Members[0].Client}, Dialer: nettest.Dialer(t)})
		defer c.Close()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		f := startFollowing(t, b.note.Follow(ctx, c, "a"))
		f.expect("", errBlank)
		b.set(t, c, "a", "one")
		f.expect("one", nil)
		cancel()
		f.expectLast(context.Canceled)
	})
}
