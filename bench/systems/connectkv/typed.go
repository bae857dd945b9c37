package main

import (
	"context"
	"strconv"

	"github.com/connectraft/connect/bench/trial"
	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/operate/load"
	"github.com/connectraft/connect/statemachine"
)

type putArgs struct {
	Key   string
	Value []byte
}

type store struct {
	Values statemachine.Map[string, string]
}

var (
	put = statemachine.Write("put", func(s *store, _ statemachine.Meta, a putArgs) (struct{}, error) {
		s.Values.Set(a.Key, string(a.Value))
		return struct{}{}, nil
	})
	get = statemachine.Read("get", func(s *store, key string) ([]byte, error) {
		return []byte(s.Values.At(key)), nil
	})
)

// storageTables maps the values of -typed to cluster file tables. "memory" has none, because -paired may run commits that reject [state].
var storageTables = map[string]string{"memory": "", "disk": "[state]\nstorage = \"disk\"\n"}

// dialTyped returns connections that call a typed service through a shared client.
func dialTyped(c *client.Client) load.Dial {
	call := func(ctx context.Context, r load.Request) error {
		key := strconv.Itoa(r.Key)
		if r.IsRead {
			_, err := get.Call(ctx, c, key)
			return err
		}
		_, err := put.Call(ctx, c, putArgs{key, r.Value})
		return err
	}
	return func(context.Context, int) (load.Conn, error) { return &trial.Caller{Do: call}, nil }
}
