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

func newConns(n *Network, header Packet, a, b *net.TCPAddr) (*conn, *conn) {
	aToB, bToA := newStream(n, header), newStream(n, header.reverse())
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
	c.out.close(&c.out.writer, c.out.header)
	return nil
}

func (c *conn) Close() (err error) {
	if wasOpen := c.in.close(&c.in.reader, c.out.header); !wasOpen {
		err = net.ErrClosed
	}
	c.out.close(&c.out.writer, c.out.header)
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

// stream is one direction of a connection.
type stream struct {
	network *Network
	header  Packet // has no data

	mu             sync.Mutex // guards the fields below
	changed        sync.Cond
	packets        []*queuedPacket
	buffered       int  // bytes in packets
	writing        bool // a write is in progress; concurrent writes must not interleave
	reader, writer side
}

type queuedPacket struct {
	data    []byte
	arrives time.Time // zero until the packet has passed the filter
}

// side is the reader or the writer of a stream.
type side struct {
	deadline time.Time
	isClosed bool
	// closeArrives is the time at which the peer observes that this side has closed. It is zero until the notification
	// has passed the filter.
	closeArrives time.Time
}

// err returns an error if the side is closed or its deadline has passed.
func (s *side) err() error {
	switch {
	case s.isClosed:
		return net.ErrClosed
	case reached(s.deadline):
		return os.ErrDeadlineExceeded
	}
	return nil
}

func reached(t time.Time) bool { return !t.IsZero() && !time.Now().Before(t) }

func newStream(n *Network, header Packet) *stream {
	s := &stream{network: n, header: header}
	s.changed.L = &s.mu
	return s
}

// close closes one side of the stream, notifies the other, and reports whether the side was open.
func (s *stream) close(closing *side, notification Packet) (wasOpen bool) {
	s.update(func() { wasOpen, closing.isClosed = !closing.isClosed, true })
	if wasOpen {
		s.send(notification, &closing.closeArrives)
	}
	return wasOpen
}

// send sets a packet's arrival time once it has passed the filter. mu must not be held, because the filter may sleep.
func (s *stream) send(p Packet, arrives *time.Time) {
	s.network.transmit(p, func() {
		s.update(func() { *arrives = time.Now().Add(s.network.latency(p)) })
	})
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
		first := s.packets[0]
		copied := copy(p[n:], first.data)
		n += copied
		if first.data = first.data[copied:]; len(first.data) == 0 {
			s.packets[0] = nil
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
			n += s.enqueueLocked(p[n : n+fits])
		} else if n < len(p) {
			s.waitLocked(s.reader.closeArrives, s.writer.deadline)
		}
		if n == len(p) {
			return n, nil
		}
	}
}

// enqueueLocked sends the first packet of data, and returns its size. It releases mu meanwhile.
func (s *stream) enqueueLocked(data []byte) int {
	if s.network.filter.Load() != nil {
		data = data[:min(len(data), MTU)]
	}
	p := s.header
	p.Data = bytes.Clone(data)
	queued := &queuedPacket{data: p.Data}
	s.packets = append(s.packets, queued)
	s.buffered += len(data)

	s.mu.Unlock()
	defer s.mu.Lock()
	s.send(p, &queued.arrives)
	return len(data)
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
