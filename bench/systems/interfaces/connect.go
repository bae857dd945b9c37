package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"

	"github.com/connectraft/connect/bench/servers"
	"github.com/connectraft/connect/bench/trial"
	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/statemachine"
)

const tlsTable = `[tls]
cert = "{id}.crt"
key = "{id}.key"
ca = "ca.crt"
clients = "tls"
operators = "off"
`

// connect is a cluster of three nodes. All clients use the leader of group 1.
type connect struct {
	site
	shopClient
	leader servers.Node
}

func (c *connect) start(ctx context.Context) error {
	text := *tables
	if *hasTLS {
		text += tlsTable
	}
	nodes, err := c.StartNodes(ctx, c.self, 3, true, text, "serve")
	if err != nil {
		return err
	}
	c.leader, c.client, c.address = nodes[0], c.web, nodes[0].HTTP
	return trial.Await(ctx, "the leader accepts no write", func(ctx context.Context) error { return c.put(ctx, 0, "") })
}

func (c *connect) publish(ctx context.Context, topic string, count, padding int) error {
	return c.send(ctx, "/publish", topic, count, padding)
}

func (c *connect) subscribe(ctx context.Context, topic string) (func() error, error) {
	body, err := c.web.open(ctx, http.MethodGet, c.address+"/events?topic="+topic, "", http.Header{"Accept": {"text/event-stream"}})
	if err != nil {
		return nil, err
	}

	in := bufio.NewReaderSize(body, readBufferBytes)
	return func() error {
		for {
			line, err := in.ReadSlice('\n')
			switch {
			case err != nil || bytes.HasPrefix(line, []byte(`data: {"offset":`)):
				return err
			case bytes.HasPrefix(line, []byte("data: ")):
				return fmt.Errorf("the stream has ended with %s", line)
			}
		}
	}, nil
}

// readInGo reads the first events of a topic with a new Go client, which decodes each of them.
func (c *connect) readInGo(ctx context.Context, topic string, count int) error {
	caller, err := client.Open(client.Options{Addresses: []string{c.leader.Client}})
	if err != nil {
		return err
	}
	defer caller.Close()

	for event, err := range events.Events(ctx, caller, statemachine.FeedArgs{Topic: topic}) {
		if err != nil || event.Offset == uint64(count) {
			return err
		}
	}
	return errors.New("the feed has ended")
}

func (c *connect) operate(ctx context.Context, rows int, outcome *trial.Outcome) error {
	if err := c.load(ctx, c, rows); err != nil {
		return err
	}
	tool := filepath.Join(filepath.Dir(c.self), "tools", "connect")
	if err := c.time(ctx, outcome, trial.ListTime, rows, tool, "state", "orders", "--admin", c.leader.Admin); err != nil {
		return err
	}
	if _, err := c.command(ctx, tool, "backup", "--output", "whole.backup", "--admin", c.leader.Admin); err != nil {
		return err
	}

	if err := c.Close(); err != nil {
		return err
	}
	if err := c.time(ctx, outcome, trial.ReplayTime, 1, c.self, "serve", "-replay", "0", "-data", fmt.Sprint(c.leader.ID), "count"); err != nil {
		return err
	}
	return c.time(ctx, outcome, trial.SplitTime, 1, c.self, "serve", "-split", "24", "whole.backup", "split.backup")
}
