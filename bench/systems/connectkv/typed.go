package main

import (
	"bytes"
	"context"
	"strconv"

	"go.etcd.io/bbolt"

	"github.com/connectraft/connect/bench/trial"
	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/operate/load"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/bolt"
)

type putArgs struct {
	Key   string
	Value []byte
}

// store is the state of the in-memory service.
type store struct {
	Values statemachine.Map[string, string]
}

// bucket holds the state of the on-disk service.
const bucket = "values"

// Both services declare the same names and types, so clients call either through put and get.
var (
	put = statemachine.Write("put", func(s *store, _ statemachine.Meta, a putArgs) (struct{}, error) {
		s.Values.Set(a.Key, string(a.Value))
		return struct{}{}, nil
	})
	get = statemachine.Read("get", func(s *store, key string) ([]byte, error) {
		return []byte(s.Values.At(key)), nil
	})
	putOnDisk = statemachine.Write("put", func(tx *bbolt.Tx, _ statemachine.Meta, a putArgs) (struct{}, error) {
		return struct{}{}, tx.Bucket([]byte(bucket)).Put([]byte(a.Key), a.Value)
	})
	getOnDisk = statemachine.Read("get", func(tx *bbolt.Tx, key string) ([]byte, error) {
		return bytes.Clone(tx.Bucket([]byte(bucket)).Get([]byte(key))), nil
	})
)

// typedServices returns the services keyed by the value of the -typed flag.
func typedServices() map[string]server.Service {
	return map[string]server.Service{
		"memory": server.Typed(func() *store { return new(store) }, put, get),
		"disk":   server.OnDisk(bolt.Buckets(bucket), putOnDisk, getOnDisk),
	}
}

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
