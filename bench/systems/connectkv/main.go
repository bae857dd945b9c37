// Connectkv is three servers of example/kv, the key-value store that comes with Connect, or of an equivalent typed service.
// The program also runs as the nodes of the typed services.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/connectraft/connect/bench/servers"
	"github.com/connectraft/connect/bench/trial"
	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/operate/load"
	"github.com/connectraft/connect/internal/operate/load/caller"
	"github.com/connectraft/connect/server"
)

var (
	isNative = flag.Bool("native", false,
		"call them with the Go client; else over the protocol of Redis, with a connection for each client")
	typed = flag.String("typed", "", "call a typed service with the Go client instead; its state is in memory or on disk")
	_     = flag.Bool("snapshots", true, "deprecated: the servers always use the default snapshot settings")
)

func main() {
	if len(os.Args) > 2 && os.Args[1] == "serve" {
		service := typedServices()[os.Args[2]]
		os.Args = slices.Delete(os.Args, 1, 3)
		server.Main(service)
		return
	}
	trial.Main(open)
}

const header = `[cluster]
id = "bench"
`

type cluster struct {
	servers *servers.Group
	members []member
	dial    load.Dial
	client  *client.Client // nil with the Redis protocol
}

func open(ctx context.Context, directory string) (trial.System, error) {
	if _, ok := typedServices()[*typed]; !ok && *typed != "" {
		return nil, fmt.Errorf("-typed %s: want memory or disk", *typed)
	}
	addresses, err := servers.Addresses(9)
	if err != nil {
		return nil, err
	}
	c := &cluster{servers: servers.New(directory)}
	file := new(strings.Builder)
	file.WriteString(header)
	for i := range 3 {
		m := member{id: i + 1, peer: addresses[3*i], client: addresses[3*i+1], admin: addresses[3*i+2]}
		c.members = append(c.members, m)
		fmt.Fprintf(file, "\n[[member]]\nid = %d\npeer = %q\nclient = %q\nadmin = %q\n", m.id, m.peer, m.client, m.admin)
	}
	if err := c.start(ctx, directory, file.String()); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

func (c *cluster) start(ctx context.Context, directory, config string) error {
	file := filepath.Join(directory, "cluster.toml")
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		return err
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	for _, m := range c.members {
		id := strconv.Itoa(m.id)
		program, args := filepath.Join(filepath.Dir(self), "kv"), []string{"-config", file, "-id", id, "-data", id}
		if *typed != "" {
			program, args = self, append([]string{"serve", *typed}, args...)
		}
		if err := c.servers.Start(id, program, args...); err != nil {
			return err
		}
	}
	return trial.Await(ctx, "no leader serves", c.connect)
}

// findLeader moves the leader to the front of the members. It fails unless all of them serve.
func (c *cluster) findLeader(ctx context.Context) error {
	leader := -1
	for i, m := range c.members {
		group, err := m.group(ctx)
		if err != nil {
			return err
		}
		if group.Role == "leader" {
			leader = i
		}
	}
	if leader < 0 {
		return errors.New("no member leads")
	}
	c.members[0], c.members[leader] = c.members[leader], c.members[0]
	return nil
}

// connect prepares the clients, which call the leader first.
func (c *cluster) connect(ctx context.Context) (err error) {
	if err := c.findLeader(ctx); err != nil {
		return err
	}
	addresses := []string{c.members[0].client, c.members[1].client, c.members[2].client}
	if !*isNative && *typed == "" {
		c.dial = (&caller.Redis{Addresses: addresses[:1], Timeout: time.Minute, Commands: caller.SetAndGet()}).Dial
		return nil
	}
	if c.client, err = client.Open(client.Options{Addresses: addresses}); err != nil {
		return err
	}
	if *typed != "" {
		c.dial = dialTyped(c.client)
	} else {
		c.dial = caller.Native(c.client.Group(1), caller.SetAndGet())
	}
	return nil
}

var _ trial.Servers = (*cluster)(nil)

// Processes returns the ids of the servers.
func (c *cluster) Processes() []int { return c.servers.Processes() }

func (c *cluster) Dial(ctx context.Context, number int) (load.Conn, error) {
	return c.dial(ctx, number)
}

// Check waits until all members have applied the same part of the log. They compare their states themselves.
func (c *cluster) Check(ctx context.Context, _ uint64) error {
	return trial.Await(ctx, "the members differ", func(ctx context.Context) error {
		var first uint64
		for i, m := range c.members {
			group, err := m.group(ctx)
			if err != nil {
				return err
			}
			if i == 0 {
				first = group.Applied
			}
			if group.Applied != first || group.Differs != "" {
				return fmt.Errorf("member %d has applied %d, and member %d %d %s", c.members[0].id, first, m.id, group.Applied, group.Differs)
			}
		}
		return nil
	})
}

func (c *cluster) Close() error {
	if c.client != nil {
		_ = c.client.Close() // nothing is under way
	}
	return c.servers.Close()
}
