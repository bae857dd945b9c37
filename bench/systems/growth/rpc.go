package main

import (
	"context"
	"net"
	"net/rpc"
	"runtime"
	"sync"
)

func dialRPC(address string) (*rpc.Client, error) {
	conn, err := net.Dial("tcp", address)
	if err != nil {
		return nil, err
	}
	return rpc.NewClient(batchWrites(conn)), nil
}

func call[R any](ctx context.Context, c *rpc.Client, method string, args any) (result R, _ error) {
	reply := new(R)
	select {
	case finished := <-c.Go(method, args, reply, make(chan *rpc.Call, 1)).Done:
		return *reply, finished.Error
	case <-ctx.Done():
		return result, ctx.Err()
	}
}

// callOnce is like call, on a new connection and with a timeout.
func callOnce[R any](ctx context.Context, address, method string, args any) (result R, _ error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	c, err := dialRPC(address)
	if err != nil {
		return result, err
	}
	defer c.Close()
	return call[R](ctx, c, method, args)
}

// batchingConn combines the messages that are waiting into one socket write, as Connect's client and server do. Without it, net/rpc
// makes a system call for each message.
type batchingConn struct {
	net.Conn
	wake   chan struct{} // has a value if pending may have data
	closed context.Context
	cancel context.CancelFunc

	mu      sync.Mutex
	pending []byte // bounded by the number of closed-loop clients
}

func batchWrites(conn net.Conn) net.Conn {
	c := &batchingConn{Conn: conn, wake: make(chan struct{}, 1)}
	c.closed, c.cancel = context.WithCancel(context.Background())
	go c.flush()
	return c
}

func (c *batchingConn) Write(p []byte) (int, error) {
	c.mu.Lock()
	c.pending = append(c.pending, p...)
	c.mu.Unlock()

	select {
	case c.wake <- struct{}{}:
	default:
	}
	return len(p), nil
}

// flush writes the pending data until the connection is closed. After an error it closes the connection, so that reads fail.
func (c *batchingConn) flush() {
	var batch []byte
	for {
		select {
		case <-c.wake:
		case <-c.closed.Done():
			return
		}
		runtime.Gosched() // Let the goroutines that are runnable add their messages.

		c.mu.Lock()
		batch, c.pending = c.pending, batch[:0]
		c.mu.Unlock()
		if _, err := c.Conn.Write(batch); err != nil {
			_ = c.Close()
			return
		}
	}
}

func (c *batchingConn) Close() error {
	c.cancel()
	return c.Conn.Close()
}
