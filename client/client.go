package client

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/system/deadline"
)

// Options say which nodes a client talks to. A zero value of any field but Addresses means its default.
type Options struct {
	// Addresses are the client addresses (host:port) of members; one that runs is enough. Reads
	// that any node can answer go to the first of them that works, so name the nearest first.
	Addresses []string
	// TLS is for clusters with [tls]; nil = plain TCP. Its RootCAs are those of the cluster, and its Certificates
	// that of this client if the cluster asks for one. A node has to prove that it is the host in its address.
	TLS *tls.Config
	// Timeout bounds a request whose context has no deadline, which may take up to a sixteenth longer, and how
	// long one that can be sent again, a read or a write in a session, waits for one node; default 10 s.
	Timeout time.Duration
	// CommandBytes is the largest command or query that is sent; default 1 MiB, which is also the
	// default of the cluster's limits.command.
	CommandBytes int
	// Inflight is how many requests may be under way to one node; others wait. Default 1,024.
	Inflight int
	// ReplyBytes bounds the answers that are accepted; default 64 MiB.
	ReplyBytes int
	// User and Password are for a cluster with users; without a User the password is that of "default". A cluster
	// without users takes any.
	User, Password string
	// Dialer opens the connections to nodes; nil = TCP. TLS is spoken over what it returns.
	Dialer Dialer
}

// Dialer opens connections, as a [net.Dialer] does. Another one puts a client on another network, such as one in memory for a
// test on the virtual clock of testing/synctest. It is called from several goroutines, and has to return when ctx ends. Its
// connections have to support deadlines.
type Dialer interface {
	DialContext(ctx context.Context, network, address string) (net.Conn, error)
}

// Result is the answer to a request.
type Result struct {
	// Index is the log index of the entry that carried the command; of a read, the index up to
	// which the answer reflects the log.
	Index uint64
	// Answer is what the state machine answered; of a RESP service, a RESP value, such as ":1\r\n". One
	// that begins with '-' is an error of the service: the command was applied, and the service has
	// refused what it asks for. It belongs to the caller.
	Answer []byte
}

// Client is a connection to a cluster. Its methods may be called from any goroutine.
type Client struct {
	options Options
	first   *Group
	// deadlines are those of requests that come with context.Background().
	deadlines *deadline.Shared
	// hedges tell when a request goes to a second node as well.
	hedges *deadline.Shared

	ended      context.Context // canceled by Close
	end        context.CancelFunc
	goroutines sync.WaitGroup // see goUntilClose

	mu struct {
		sync.Mutex
		nodes  map[string]*peer // by address
		closed bool
	}
}

// Open makes a client. It connects when the first request is made, so an error is about options.
func Open(o Options) (*Client, error) {
	if len(o.Addresses) == 0 {
		return nil, errors.New("client: Options.Addresses is empty: want at least one host:port")
	}
	var errs []error
	for _, a := range o.Addresses {
		if _, _, err := net.SplitHostPort(a); err != nil {
			errs = append(errs, fmt.Errorf("client: Options.Addresses: %q: want host:port", a))
		}
	}
	if o.Timeout < 0 || o.CommandBytes < 0 || o.Inflight < 0 || o.ReplyBytes < 0 {
		errs = append(errs, errors.New("client: a number in Options is negative"))
	}
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	o.Addresses = slices.Clone(o.Addresses) // the caller may change the slice after Open
	o.Timeout = cmp.Or(o.Timeout, 10*time.Second)
	o.CommandBytes = cmp.Or(o.CommandBytes, 1<<20)
	o.Inflight = cmp.Or(o.Inflight, 1024)
	o.ReplyBytes = cmp.Or(o.ReplyBytes, 64<<20)
	c := &Client{options: o, deadlines: deadline.After(o.Timeout),
		hedges: deadline.Between(hedgeAfter-hedgeAfter/16, hedgeAfter)}
	c.ended, c.end = context.WithCancel(context.Background())
	c.mu.nodes = make(map[string]*peer)
	c.first = newGroup(c, 1)
	return c, nil
}

// commandRoom is about what a word of a command takes beside its text.
const commandRoom = 4

// Command encodes a command of a RESP service for Write or Read. The name counts in any case, as it
// does in RESP.
func Command(name string, args ...string) []byte {
	words, size := make([][]byte, len(args)), commandRoom+len(name)
	for i, arg := range args {
		words[i] = []byte(arg)
		size += commandRoom + len(arg)
	}
	return wire.AppendCommand(make([]byte, 0, size), strings.ToLower(name), words)
}

// Write has a command applied by the first group; see [Group.Write].
func (c *Client) Write(ctx context.Context, command []byte) (Result, error) {
	return c.first.Write(ctx, command)
}

// Read has a query answered by the first group, linearizably; see [Group.Read].
func (c *Client) Read(ctx context.Context, query []byte) (Result, error) {
	return c.first.Read(ctx, query, Linearizable)
}

// OpenSession opens a session of the first group; see [Session].
func (c *Client) OpenSession(ctx context.Context) (*Session, error) {
	return c.first.OpenSession(ctx)
}

// Group returns a group by its id; the first one is 1. Keep it: it remembers where its leader is.
func (c *Client) Group(id uint64) *Group { return newGroup(c, id) }

// Close ends all connections. Writes in flight end with ErrUnknown.
func (c *Client) Close() error {
	c.mu.Lock()
	c.mu.closed = true
	nodes := c.mu.nodes
	c.mu.nodes = nil
	c.mu.Unlock()
	c.end()
	for _, p := range nodes {
		p.close()
	}
	c.goroutines.Wait()
	return nil
}

// goUntilClose calls f on a new goroutine with a context that Close cancels. Close waits for f. After Close it does nothing.
func (c *Client) goUntilClose(f func(ctx context.Context)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.mu.closed {
		c.goroutines.Go(func() { f(c.ended) })
	}
}

// node returns the node at an address, or nil when it is one too many.
func (c *Client) node(address string) (*peer, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.closed {
		return nil, ErrClosed
	}
	p := c.mu.nodes[address]
	if p == nil && len(c.mu.nodes) >= len(c.options.Addresses)+hintsMax {
		c.forgetLocked()
	}
	if p == nil && len(c.mu.nodes) < len(c.options.Addresses)+hintsMax {
		p = newPeer(c.ended, address, c.options)
		c.mu.nodes[address] = p
	}
	return p, nil
}

// avoids reports whether the node at an address was found to be out of reach a short time ago.
func (c *Client) avoids(address string) bool {
	c.mu.Lock()
	p := c.mu.nodes[address]
	c.mu.Unlock()
	return p != nil && p.avoided()
}

// forgetLocked drops the nodes without a working connection, to make room for others.
func (c *Client) forgetLocked() {
	for address, p := range c.mu.nodes {
		if p.isIdle() {
			delete(c.mu.nodes, address)
			p.close() // a request that is about to connect there asks again
		}
	}
}

// hintsMax bounds the nodes that are known from hints alone; a cluster has a few.
const hintsMax = 64

// sleep waits for d or until the client is closed, and reports false if ctx ends first.
func (c *Client) sleep(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-c.ended.Done():
		return true // the next attempt ends with ErrClosed
	case <-ctx.Done():
		return false
	}
}
