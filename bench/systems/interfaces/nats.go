package main

import (
	"bufio"
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/connectraft/connect/bench/servers"
	"github.com/connectraft/connect/bench/trial"
)

// readBufferBytes is the size of each consumer's buffer.
const readBufferBytes = 32 << 10

// natsConfig requires NATS 2.10, for sync_interval.
const natsConfig = `server_name: n%d
listen: %q
jetstream { store_dir: n%[1]d, sync_interval: always }
cluster { name: bench, listen: %[3]q, routes: [%s] }
`

// nats is a JetStream cluster with one stream of three replicas. All clients use the stream's leader.
type nats struct {
	site
	address string
	writer  *natsConn
}

func (n *nats) start(ctx context.Context) error {
	addresses, err := servers.Addresses(6)
	if err != nil {
		return err
	}
	clients, peers := addresses[:3], addresses[3:]
	routes := joinRange(0, 3, func(i int) string { return strconv.Quote("nats://" + peers[i]) })
	for i := range 3 {
		file := filepath.Join(n.directory, fmt.Sprint(i, ".conf"))
		if err := os.WriteFile(file, fmt.Appendf(nil, natsConfig, i, clients[i], peers[i], routes), 0o644); err != nil {
			return err
		}
		if _, err := n.command(ctx, "nats-server", "-t", "-c", file); err != nil {
			return fmt.Errorf("NATS 2.10 or later is required: %w", err)
		}
		if err := n.Start(fmt.Sprint(i), "nats-server", "-c", file); err != nil {
			return err
		}
	}

	err = trial.Await(ctx, "NATS creates no stream", func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, time.Second) // a cluster without a leader does not respond
		defer cancel()
		c, err := dialNATS(ctx, clients[0])
		if err != nil {
			return err
		}
		c.send("$JS.API.STREAM.CREATE.orders",
			`{"name":"orders","subjects":["topic.*"],"storage":"file","num_replicas":3,"max_consumers":10000}`)
		info, err := c.receive()
		for i, address := range clients {
			if bytes.Contains(info, fmt.Appendf(nil, `"leader":"n%d"`, i)) {
				n.address = address
				return nil
			}
		}
		return fmt.Errorf("no leader in %q: %w", info, err)
	})
	if err != nil {
		return err
	}
	n.writer, err = dialNATS(ctx, n.address)
	return err
}

func (n *nats) publish(ctx context.Context, topic string, count, padding int) error {
	defer context.AfterFunc(ctx, func() { _ = n.writer.conn.Close() })()
	rows, format := rowsPerBatch(padding), paddedOrders(padding)
	for from := 0; from < count; from += rows {
		to := min(from+rows, count)
		for i := from; i < to; i++ {
			n.writer.send("topic."+topic, format(i))
		}
		for range to - from {
			if _, err := n.writer.receive(); err != nil {
				return err
			}
		}
	}
	return nil
}

// subscribe creates the cheapest kind of consumer. Like a consumer of Connect, it has no acknowledgements and no durable position.
func (n *nats) subscribe(ctx context.Context, topic string) (func() error, error) {
	c, err := dialNATS(ctx, n.address)
	if err != nil {
		return nil, err
	}
	c.send("$JS.API.CONSUMER.CREATE.orders", fmt.Sprintf(`{"stream_name":"orders","config":{"deliver_subject":"%s.events",`+
		`"filter_subject":"topic.%s","ack_policy":"none","num_replicas":1,"mem_storage":true}}`, c.inbox, topic))

	return func() error {
		for { // skips the response to the request, which may follow the first events
			if message, err := c.receive(); err != nil || bytes.HasPrefix(message, []byte(`{"id":`)) {
				return err
			}
		}
	}, nil
}

// natsConn is a connection that has subscribed to its own inbox. It is closed when the context of dialNATS is done.
type natsConn struct {
	conn    net.Conn
	in      *bufio.Reader
	out     *bufio.Writer
	inbox   string
	message []byte
}

func dialNATS(ctx context.Context, address string) (*natsConn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() })

	c := &natsConn{conn: conn, in: bufio.NewReaderSize(conn, readBufferBytes), out: bufio.NewWriter(conn), inbox: "_INBOX." + rand.Text()}
	fmt.Fprintf(c.out, "CONNECT {\"verbose\":false}\r\nSUB %s.reply 1\r\nSUB %[1]s.events 2\r\n", c.inbox)
	return c, nil
}

// send buffers a request. The next receive sends it, and reports any error.
func (c *natsConn) send(subject, payload string) {
	fmt.Fprintf(c.out, "PUB %s %s.reply %d\r\n%s\r\n", subject, c.inbox, len(payload), payload)
}

// receive returns the next message, which is valid until the next call.
func (c *natsConn) receive() ([]byte, error) {
	for {
		if err := c.out.Flush(); err != nil {
			return nil, err
		}
		line, err := c.in.ReadSlice('\n')
		switch {
		case err != nil:
			return nil, err
		case bytes.HasPrefix(line, []byte("MSG ")):
			return c.readPayload(line)
		case bytes.HasPrefix(line, []byte("PING")):
			fmt.Fprint(c.out, "PONG\r\n")
		case bytes.HasPrefix(line, []byte("-ERR")):
			return nil, fmt.Errorf("NATS: %s", line)
		}
	}
}

// readPayload reads the payload whose size ends the line.
func (c *natsConn) readPayload(line []byte) ([]byte, error) {
	size, err := strconv.Atoi(strings.TrimSpace(string(line[bytes.LastIndexByte(line, ' '):])))
	if err != nil {
		return nil, err
	}
	c.message = append(c.message[:0], make([]byte, size+len("\r\n"))...)
	if _, err := io.ReadFull(c.in, c.message); err != nil {
		return nil, err
	}
	if bytes.Contains(c.message, []byte(`"error":`)) {
		return nil, fmt.Errorf("NATS: %s", c.message)
	}
	return c.message, nil
}
