// Etcd benchmarks a three-member etcd cluster through etcd's Go client.
//
// A put does more work in etcd than in the other systems, because etcd keeps old revisions in an on-disk B+tree.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/connectraft/connect/bench/servers"
	"github.com/connectraft/connect/bench/trial"
	"github.com/connectraft/connect/internal/operate/load"
)

func main() {
	if len(os.Args) > 1 && os.Args[1] == "serve" {
		serve(os.Args[2:])
		return
	}
	resizes := flag.Bool("resize", false, "measure a join, and the file size after deletes")
	if flag.Parse(); *resizes {
		trial.MainFunc(resize)
		return
	}
	trial.Main(open)
}

type cluster struct {
	*servers.Group
	urls   []string
	client *clientv3.Client // nil until a leader is elected
}

func open(ctx context.Context, directory string) (trial.System, error) {
	addresses, err := servers.Addresses(6)
	if err != nil {
		return nil, err
	}
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	c := &cluster{Group: servers.New(directory)}
	var members, advertised []string
	for i := range 3 {
		peer, err := c.AdvertisedAddress(i, addresses[3+i])
		if err != nil {
			return nil, err
		}
		c.urls, advertised = append(c.urls, "http://"+addresses[i]), append(advertised, "http://"+peer)
		members = append(members, fmt.Sprintf("n%d=http://%s", i, peer))
	}
	for i, url := range c.urls {
		name := fmt.Sprintf("n%d", i)
		if err := c.Start(name, self, "serve", name, url, "http://"+addresses[3+i],
			strings.Join(members, ","), "new", advertised[i]); err != nil {
			return nil, errors.Join(err, c.Close())
		}
	}
	if err := c.connect(ctx); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

// connect dials the leader, to avoid forwarding. All clients share one connection, as in the Connect benchmark. etcd's throughput
// is lower with 64 connections.
func (c *cluster) connect(ctx context.Context) error {
	var leader int
	err := trial.Await(ctx, "no leader of etcd", func(ctx context.Context) (err error) {
		leader, err = c.Leader(ctx)
		return err
	})
	if err != nil {
		return err
	}
	c.client, err = dial(c.urls[leader])
	return err
}

func dial(urls ...string) (*clientv3.Client, error) {
	return clientv3.New(clientv3.Config{Endpoints: urls, DialTimeout: 5 * time.Second, Logger: zap.NewNop()})
}

// withClient calls do with a temporary client for one member.
func withClient(ctx context.Context, url string, do func(context.Context, *clientv3.Client) error) error {
	client, err := dial(url)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	return errors.Join(do(ctx, client), client.Close())
}

func (c *cluster) Dial(context.Context, int) (load.Conn, error) {
	return &trial.Caller{Do: func(ctx context.Context, r load.Request) error {
		key := strconv.Itoa(r.Key)
		if r.IsRead {
			_, err := c.client.Get(ctx, key) // linearizable
			return err
		}
		_, err := c.client.Put(ctx, key, string(r.Value))
		return err
	}}, nil
}

// Check waits until all members report the same KV hash, at a revision that includes every write.
func (c *cluster) Check(ctx context.Context, written uint64) error {
	return trial.Await(ctx, "the members differ", func(ctx context.Context) error {
		var first *clientv3.HashKVResponse
		for _, url := range c.urls {
			var hash *clientv3.HashKVResponse
			if err := withClient(ctx, url, func(ctx context.Context, client *clientv3.Client) (err error) {
				hash, err = client.HashKV(ctx, url, 0)
				return err
			}); err != nil {
				return err
			}
			if first == nil {
				first = hash
			}
			if hash.Hash != first.Hash || hash.Header.Revision != first.Header.Revision ||
				uint64(hash.Header.Revision) < written {
				return fmt.Errorf("hash %x at revision %d, and %x at %d, after %d writes", first.Hash, first.Header.Revision,
					hash.Hash, hash.Header.Revision, written)
			}
		}
		return nil
	})
}

func (c *cluster) Close() error {
	var err error
	if c.client != nil {
		err = c.client.Close()
	}
	return errors.Join(err, c.Group.Close())
}
