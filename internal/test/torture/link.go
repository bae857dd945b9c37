package torture

import (
	"context"
	"io"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/connectraft/connect/internal/test/relay"
)

const (
	chunkBytes = 32 << 10
	chunksMax  = 64 // that wait in one direction of a connection
)

// link is what one node's connections to another go through.
type link struct {
	there, back *flow // from the dialler to the acceptor, and from the acceptor to the dialler
	target      string
	accepted    atomic.Int64

	mu struct {
		sync.Mutex
		relayed map[*relayed]struct{}
	}
}

// relayed is one connection through a link.
type relayed struct {
	acceptor net.Conn
	ctx      context.Context // ends when both connections are closed
	cancel   context.CancelFunc
	damaged  atomic.Bool // a byte was changed
}

func newLink(there, back *flow, target string) *link {
	l := &link{there: there, back: back, target: target}
	l.mu.relayed = make(map[*relayed]struct{})
	return l
}

// serve dials the target as soon as both directions are open, since a connection cannot be made while
// either is cut, and carries bytes until both sides are closed. source yields the hello that was already
// read from dialler, and then the rest.
func (l *link) serve(ctx context.Context, dialler net.Conn, source io.Reader) {
	l.accepted.Add(1)
	if !l.there.pass(ctx) || !l.back.pass(ctx) {
		return
	}
	acceptor, err := net.DialTimeout("tcp", l.target, 5*time.Second)
	if err != nil {
		return // the dialler sees its connection end, as after a refusal
	}
	r := &relayed{acceptor: acceptor}
	r.ctx, r.cancel = context.WithCancel(ctx)
	l.keep(r, true)
	defer l.keep(r, false)
	relay.Join(r.ctx, dialler, acceptor,
		func(context.Context, io.Writer, io.Reader) { r.pump(source, acceptor, l.there) },
		func(context.Context, io.Writer, io.Reader) { r.pump(acceptor, dialler, l.back) })
}

func (l *link) keep(r *relayed, alive bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if alive {
		l.mu.relayed[r] = struct{}{}
	} else {
		delete(l.mu.relayed, r)
	}
}

// open returns the connections that are open.
func (l *link) open() []*relayed {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Collect(maps.Keys(l.mu.relayed))
}

type chunk struct {
	bytes []byte
	due   time.Time
}

// pump carries bytes in one direction. The end of the source waits at a cut like any byte, and then
// closes the whole connection: nodes do not half close.
func (r *relayed) pump(from io.Reader, to io.Writer, f *flow) {
	chunks := make(chan chunk, chunksMax)
	var reader sync.WaitGroup
	reader.Go(func() {
		defer close(chunks)
		r.read(from, chunks, f)
	})
	for c := range chunks {
		if delay := time.Until(c.due); delay > 0 {
			Sleep(r.ctx, delay)
		}
		if !f.pass(r.ctx) {
			break
		}
		f.corrupt(r, c.bytes)
		if _, err := to.Write(c.bytes); err == nil {
			f.bytes.Add(int64(len(c.bytes)))
		} // on an error the other direction closes the connection, once it is not cut
	}
	if f.pass(r.ctx) {
		r.cancel()
	}
	for range chunks { // let the reader end
	}
	reader.Wait()
}

func (r *relayed) read(from io.Reader, chunks chan<- chunk, f *flow) {
	for {
		buffer := make([]byte, chunkBytes)
		n, err := from.Read(buffer)
		if n > 0 {
			select {
			case chunks <- chunk{buffer[:n], f.due()}:
			case <-r.ctx.Done():
				return
			}
		}
		if err != nil {
			return
		}
	}
}

// Sleep reports whether it slept to the end.
func Sleep(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
		return false
	}
}
