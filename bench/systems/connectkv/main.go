// Connectkv is three servers of example/kv, the key-value store that comes with Connect.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/connectraft/connect/bench/servers"
	"github.com/connectraft/connect/bench/trial"
	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/operate/load"
	"github.com/connectraft/connect/internal/operate/load/caller"
)

var (
	isNative = flag.Bool("native", false,
		"call them with the Go client; else over the protocol of Redis, with a connection for each client")
	_ = flag.Bool("snapshots", true, "deprecated: the servers always use the default snapshot settings")
)

func main() { trial.Main(open) }

const header = `[cluster]
id = "bench"
`

type cluster struct {
	servers *servers.Group
	members []member
	dial    load.Dial
	client  *client.Client // nil without -native
}

func open(ctx context.Context, directory string) (trial.System, error) {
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
		program := filepath.Join(filepath.Dir(self), "kv")
		if err := c.servers.Start(id, program, "-config", file, "-id", id, "-data", id); err != nil {
			return err
		}
	}
	return trial.Await(ctx, "no leader serves", c.connect)
}

// connect finds the leader, which the clients call first.
func (c *cluster) connect(ctx context.Context) error {
	var addresses []string
	for _, m := range c.members {
		group, err := m.group(ctx)
		if err != nil {
			return err
		}
		if group.Role == "leader" {
			addresses = []string{m.client}
		}
	}
	if addresses == nil {
		return errors.New("no member leads")
	}
	if !*isNative {
		c.dial = (&caller.Redis{Addresses: addresses, Timeout: time.Minute, Commands: caller.SetAndGet()}).Dial
		return nil
	}
	var err error
	c.client, err = client.Open(client.Options{Addresses: addresses})
	if err == nil {
		c.dial = caller.Native(c.client.Group(1), caller.SetAndGet())
	}
	return err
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
				return fmt.Errorf("member 1 has applied %d, and member %d %d %s", first, m.id, group.Applied, group.Differs)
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
