package main

import (
	"context"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/bench/trial"
	"github.com/connectraft/connect/internal/operate/load"
	"github.com/connectraft/connect/internal/protocol/wire"
)

const (
	padding      = 16 << 10 // fills the buffers of a socket within seconds
	reopenPeriod = 10 * time.Second
	holdTime     = time.Minute // longer than a node waits for a client that does not read
)

// measureUnread emits a sample of the memory after each row.
func measureUnread(ctx context.Context, t *trial.Task, emit func(any) error) error {
	c, err := startCluster(ctx, t.Directory, "follow")
	if err != nil {
		return err
	}
	defer c.close()
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var opened atomic.Int64
	for _, n := range c.nodes {
		go func() { fail(blockLoop(ctx, n)) }()
		go func() { fail(neverRead(ctx, n, &opened)) }()
	}
	if err := c.awaitSubscribers(ctx, 4*len(c.nodes)); err != nil { // the nodes have accepted every kind
		return err
	}
	made := changes{first: 1}
	for _, row := range t.Rows {
		if made, err = changeDuring(ctx, c.client, made.next(), func(ctx context.Context) error { return sleep(ctx, t.Duration) }); err != nil {
			return err
		}
		u := &trial.Unread{ClientBytes: ownMemory(), Opened: int(opened.Load())}
		if u.NodeBytes, err = c.memory(ctx); err != nil {
			return err
		}
		if u.Subscribers, err = c.subscribers(ctx); err != nil {
			return err
		}
		result := &load.Result{PerSecond: float64(len(made.sent)) / t.Duration.Seconds()}
		if err := emit(trial.Outcome{Row: row.Name, Result: result, Unread: u}); err != nil {
			return err
		}
	}
	return nil
}

// blockLoop follows the answer, and stays in the body of the loop until ctx ends.
func blockLoop(ctx context.Context, n node) error {
	c, err := n.open()
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }()
	for _, err := range get.Watch(ctx, c, getArgs{Padding: padding}) {
		if err != nil {
			return err
		}
		<-ctx.Done()
	}
	return nil
}

// neverRead subscribes in each protocol again and again, and reads nothing.
func neverRead(ctx context.Context, n node, opened *atomic.Int64) error {
	read, err := get.With(getArgs{Padding: padding})
	if err != nil {
		return err
	}
	requests := []struct{ address, text string }{
		{n.Client, string(wire.AppendFrame(wire.AppendPreamble(nil), wire.Frame{ID: 1, Kind: wire.Watch, Payload: read.Command}))},
		{n.Client, fmt.Sprintf("SUBSCRIBE \"get 0 %d\"\r\n", padding)},
		{n.HTTP, fmt.Sprintf("GET /get?padding=%d HTTP/1.1\r\nHost: %s\r\nAccept: text/event-stream\r\n\r\n", padding, n.HTTP)},
	}
	for {
		for _, r := range requests {
			conn, err := new(net.Dialer).DialContext(ctx, "tcp", r.address)
			if err != nil {
				return err
			}
			time.AfterFunc(holdTime, func() { _ = conn.Close() })
			if _, err := conn.Write([]byte(r.text)); err != nil {
				return err
			}
			opened.Add(1)
		}
		if err := sleep(ctx, reopenPeriod); err != nil {
			return err
		}
	}
}
