// Till serves and calls package shop.
package main

import (
	"context"
	"errors"
	"log"
	"os"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/check/vet/testdata/shop"
	"github.com/connectraft/connect/server"
)

func main() { server.Main(shop.Service(os.Getpid())) }

func sentinels(ctx context.Context, c *client.Client) bool {
	_, err := shop.Globals.Call(ctx, c, shop.Order{})
	if errors.Is(err, shop.ErrShort) {
		return true
	}
	return err == shop.ErrPlain // want never matches ErrPlain
}

func retries(ctx context.Context, c *client.Client, o shop.Order, orders []shop.Order) {
	for {
		_, err := shop.Add.Call(ctx, c, o) // want second write
		if err != nil {
			log.Print(err)
			continue
		}
		break
	}
	for {
		if _, err := shop.Put.Call(ctx, c, o); err == nil {
			break
		}
	}
	for {
		if _, err := shop.Add.Call(ctx, c, o); err == nil || !errors.Is(err, client.ErrUnavailable) {
			break
		}
	}
	for _, o := range orders {
		if _, err := shop.Add.Call(ctx, c, o); err == nil {
			break
		}
	}
	for range 10 {
		if _, err := shop.Add.Call(ctx, c, o); err != nil {
			return
		}
	}
}

func races(ctx context.Context, c *client.Client, name, other string) {
	left, _ := shop.Left.Call(ctx, c, name)
	_, _ = shop.Put.Call(ctx, c, shop.Order{Name: name, Count: left + 1}) // want between the two calls
	_, _ = shop.Put.Call(ctx, c, shop.Order{Name: other, Count: left + 1})
	if left > 0 {
		_, _ = shop.Undo.Call(ctx, c, shop.Order{Name: name, Count: 1})
	}
}

// Only clients use Spare, so it is still reported as not served.
func watches() {
	_, _ = shop.Spare.Watch, shop.Spare.DecodeResponse
}
