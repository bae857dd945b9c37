package caller

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/operate/load"
	"github.com/connectraft/connect/internal/protocol/resp"
	"github.com/connectraft/connect/internal/system/dial"
)

// Redis generates load over the Redis protocol, with one connection per client.
type Redis struct {
	Addresses []string      // tried in order; the next is used after a connection failure
	TLS       *tls.Config   // nil for plain TCP
	Group     uint64        // Raft group to select; 0 for servers other than Connect
	Timeout   time.Duration // must be positive
	Commands  *Commands
	// User and Password are sent with AUTH if Password is set.
	User, Password string

	dialer dial.System
	lost   atomic.Uint64 // counts lost connections; selects the address for new ones
}

// Dial is a [load.Dial].
func (r *Redis) Dial(ctx context.Context, _ int) (load.Conn, error) {
	address := r.Addresses[r.lost.Load()%uint64(len(r.Addresses))]
	conn, err := r.connect(ctx, address)
	if err != nil {
		r.lost.Add(1)
		return nil, err
	}
	c := r.newConn(conn)
	// Reads and writes ignore ctx, so interrupt them by closing the connection.
	c.release = context.AfterFunc(ctx, func() { _ = conn.Close() })
	if r.Password != "" {
		if err := c.logIn(); err != nil {
			return nil, errors.Join(err, c.Close())
		}
	}
	if r.Group > 1 {
		if err := c.do([]byte("select"), strconv.AppendUint(nil, r.Group, 10)); err != nil {
			return nil, errors.Join(err, c.Close())
		}
	}
	return c, nil
}

func (r *Redis) connect(ctx context.Context, address string) (net.Conn, error) {
	_, _ = r.dialer.Resolve(ctx, address) // Timeout excludes the lookup; the dial reports any error
	ctx, cancel := context.WithTimeout(ctx, r.Timeout)
	defer cancel()
	if r.TLS == nil {
		return r.dialer.DialContext(ctx, "tcp", address)
	}
	return dial.TLS(ctx, &r.dialer, address, r.TLS)
}

// timedConn resets the deadline before each read and write, so idle time between requests does not count as a timeout.
type timedConn struct {
	net.Conn
	timeout time.Duration
}

func (c timedConn) Read(b []byte) (int, error) {
	if err := c.SetReadDeadline(time.Now().Add(c.timeout)); err != nil {
		return 0, err
	}
	return c.Conn.Read(b)
}

func (c timedConn) Write(b []byte) (int, error) {
	if err := c.SetWriteDeadline(time.Now().Add(c.timeout)); err != nil {
		return 0, err
	}
	return c.Conn.Write(b)
}

type redisConn struct {
	redis   *Redis
	conn    net.Conn
	in      *bufio.Reader
	out     *bufio.Writer
	buffer  []byte
	release func() bool
}

func (r *Redis) newConn(conn net.Conn) *redisConn {
	const size = 16 << 10
	timed := timedConn{conn, r.Timeout}
	return &redisConn{redis: r, conn: conn, in: bufio.NewReaderSize(timed, size), out: bufio.NewWriterSize(timed, size)}
}

// logIn sends the password. Without TLS, it first checks that the port does not require TLS.
func (c *redisConn) logIn() error {
	r := c.redis
	if r.TLS == nil {
		err := c.do([]byte("hello"))
		if err != nil && !strings.HasPrefix(err.Error(), "NOAUTH") {
			return err
		}
	}
	return c.do([]byte("auth"), []byte(cmp.Or(r.User, "default")), []byte(r.Password))
}

// do executes a setup command, which is not measured.
func (c *redisConn) do(args ...[]byte) error {
	if err := c.send(args...); err != nil {
		return err
	}
	return c.receive()
}

func (c *redisConn) send(args ...[]byte) error {
	c.buffer = resp.AppendCommand(c.buffer[:0], args)
	_, err := c.out.Write(c.buffer)
	return err
}

func (c *redisConn) Send(_ context.Context, r load.Request) error {
	return c.countLoss(c.send(c.redis.Commands.fill(r)...))
}

func (c *redisConn) Receive(context.Context) error { return c.countLoss(c.receive()) }

// countLoss returns err. If err means that the connection is lost, new connections go to the next address.
func (c *redisConn) countLoss(err error) error {
	if _, isRequestError := errors.AsType[*load.Failure](err); err != nil && !isRequestError {
		c.redis.lost.Add(1)
	}
	return err
}

// receive reads a reply. It flushes pending commands only if no reply is buffered, so that several commands share a packet.
func (c *redisConn) receive() error {
	if c.in.Buffered() == 0 {
		if err := c.out.Flush(); err != nil {
			return err
		}
	}
	return readReply(c.in)
}

func (c *redisConn) Close() error {
	if !c.release() {
		return nil // closed already
	}
	return c.conn.Close()
}

// readReply discards one reply. An error reply in it is returned as a [*load.Failure].
func readReply(in *bufio.Reader) error {
	err := resp.SkipReply(in)
	if text, ok := errors.AsType[resp.ErrorReply](err); ok {
		return replyFailure(string(text))
	}
	return err
}
