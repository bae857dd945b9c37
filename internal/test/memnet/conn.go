package memnet

import (
	"bytes"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// conn is one end of a connection.
type conn struct {
	local, remote *net.TCPAddr
	in, out       *stream
}

func newConns(a, b *net.TCPAddr, latency func() time.Duration) (*conn, *conn) {
	aToB, bToA := newStream(latency), newStream(latency)
	return &conn{local: a, remote: b, in: bToA, out: aToB}, &conn{local: b, remote: a, in: aToB, out: bToA}
}

func (c *conn) Read(p []byte) (int, error) {
	n, err := c.in.read(p)
	return n, c.wrap("read", err)
}

func (c *conn) Write(p []byte) (int, error) {
	n, err := c.out.write(p)
	return n, c.wrap("write", err)
}

// CloseWrite shuts down the sending side of the connection.
func (c *conn) CloseWrite() error {
	c.out.update(func() { c.out.writer.close() })
	return nil
}

func (c *conn) Close() (err error) {
	c.in.update(func() {
		if !c.in.reader.close() {
			err = net.ErrClosed
		}
	})
	c.out.update(func() { c.out.writer.close() })
	return c.wrap("close", err)
}

func (c *conn) SetDeadline(t time.Time) error {
	_ = c.SetReadDeadline(t) // never fails
	return c.SetWriteDeadline(t)
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.in.update(func() { c.in.reader.deadline = t })
	return nil
}

func (c *conn) SetWriteDeadline(t time.Time) error {
	c.out.update(func() { c.out.writer.deadline = t })
	return nil
}

func (c *conn) LocalAddr() net.Addr  { return c.local }
func (c *conn) RemoteAddr() net.Addr { return c.remote }

func (c *conn) wrap(op string, err error) error {
	if err == nil || err == io.EOF {
		return err
	}
	return &net.OpError{Op: op, Net: "tcp", Source: c.local, Addr: c.remote, Err: err}
}

// stream is one direction of a connection. mu guards all fields.
type stream struct {
	latency        func() time.Duration
	mu             sync.Mutex
	changed        sync.Cond
	packets        []packet
	buffered       int  // bytes in packets
	writing        bool // a write is in progress; concurrent writes must not interleave
	reader, writer side
}

type packet struct {
	data    []byte
	arrives time.Time
}

// side is the reader or the writer of a stream.
type side struct {
	deadline time.Time
	// closeArrives is the time at which the peer observes that this side has closed. It is zero while the side is open.
	closeArrives time.Time
}

// close marks the side as closed, and reports whether it was open.
func (s *side) close() bool {
	open := s.closeArrives.IsZero()
	if open {
		s.closeArrives = time.Now().Add(Latency)
	}
	return open
}

// err returns an error if the side is closed or its deadline has passed.
func (s *side) err() error {
	switch {
	case !s.closeArrives.IsZero():
		return net.ErrClosed
	case reached(s.deadline):
		return os.ErrDeadlineExceeded
	}
	return nil
}

func reached(t time.Time) bool { return !t.IsZero() && !time.Now().Before(t) }

func newStream(latency func() time.Duration) *stream {
	s := &stream{latency: latency}
	s.changed.L = &s.mu
	return s
}

func (s *stream) read(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for {
		if err := s.reader.err(); err != nil || len(p) == 0 {
			return 0, err
		}
		if n := s.takeLocked(p); n > 0 {
			return n, nil
		}
		next := s.writer.closeArrives
		if len(s.packets) > 0 {
			next = s.packets[0].arrives
		} else if reached(next) {
			return 0, io.EOF
		}
		s.waitLocked(next, s.reader.deadline)
	}
}

// takeLocked moves the bytes that have arrived into p.
func (s *stream) takeLocked(p []byte) (n int) {
	for n < len(p) && len(s.packets) > 0 && reached(s.packets[0].arrives) {
		first := &s.packets[0]
		copied := copy(p[n:], first.data)
		n += copied
		if first.data = first.data[copied:]; len(first.data) == 0 {
			*first = packet{}
			s.packets = s.packets[1:]
		}
	}
	if n > 0 {
		s.buffered -= n
		s.changed.Broadcast()
	}
	return n
}

func (s *stream) write(p []byte) (n int, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.writing {
		s.changed.Wait()
	}
	s.writing = true
	defer s.changed.Broadcast()
	defer func() { s.writing = false }()
	for {
		if err := s.writer.err(); err != nil {
			return n, err
		}
		if reached(s.reader.closeArrives) {
			return n, syscall.EPIPE
		}
		if fits := min(len(p)-n, BufferBytes-s.buffered); fits > 0 {
			s.packets = append(s.packets, packet{bytes.Clone(p[n : n+fits]), time.Now().Add(s.latency())})
			s.buffered += fits
			n += fits
			s.changed.Broadcast()
		}
		if n == len(p) {
			return n, nil
		}
		s.waitLocked(s.reader.closeArrives, s.writer.deadline)
	}
}

// waitLocked blocks until the stream changes or the earliest nonzero time is reached.
func (s *stream) waitLocked(times ...time.Time) {
	for _, t := range times {
		if !t.IsZero() {
			defer time.AfterFunc(time.Until(t), func() { s.update(func() {}) }).Stop()
		}
	}
	s.changed.Wait()
}

// update runs f with the mutex held, and wakes blocked readers and writers.
func (s *stream) update(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
	s.changed.Broadcast()
}
