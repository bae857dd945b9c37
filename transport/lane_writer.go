package transport

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"syscall"
	"time"
)

// flushBytes is the most that Flush writes itself. Copying more takes longer than waking the lane's goroutine.
const flushBytes = 32 << 10

// laneWriter writes to one connection, in the lane's goroutine or in the caller of Flush.
type laneWriter struct {
	lane *lane
	conn net.Conn
	raw  syscall.RawConn // nil if the connection has no non-blocking write, as with TLS

	isSecure bool // with TLS

	mu       sync.Mutex // held by the goroutine that writes
	stopped  bool
	batch    batch
	rest     net.Buffers // the unwritten part of the batch
	cost     int64       // the batch's share of the queue's bytes
	taken    []item      // the slice taken from the queue; its memory is reused
	items    []item      // the items of taken that are not in a batch yet
	deadline time.Time
	written  uint64 // batches
}

func newLaneWriter(l *lane, conn net.Conn) *laneWriter {
	w := &laneWriter{lane: l, conn: conn}
	_, w.isSecure = conn.(*secureConn)
	if c, ok := conn.(syscall.Conn); ok {
		w.raw, _ = c.SyscallConn() // without it the lane's goroutine writes everything
	}
	return w
}

// run writes until an error occurs. If it receives from ended, it puts the value back for the caller.
func (w *laneWriter) run(ctx context.Context, ended chan error) error {
	idle := time.NewTicker(pingInterval)
	defer idle.Stop()
	var before uint64
	for {
		var err error
		select {
		case <-ctx.Done():
			return ctx.Err()
		case err := <-ended:
			ended <- err
			return err
		case <-w.lane.queue.wake:
			err = w.drain()
		case <-idle.C:
			before, err = w.ping(before)
		}
		if err != nil {
			return err
		}
	}
}

// drain writes everything that is queued, in batches.
func (w *laneWriter) drain() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	for w.nextBatch() {
		if err := w.write(); err != nil {
			return err
		}
	}
	return nil
}

// ping writes a ping if w.written still equals before, and returns w.written.
func (w *laneWriter) ping(before uint64) (written uint64, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.written == before && len(w.rest) == 0 {
		w.batch.ping()
		w.rest = w.batch.buffers()
		err = w.write()
	}
	return w.written, err
}

// flush writes the queue at once if that needs no waiting, and otherwise wakes the lane's goroutine.
func (l *lane) flush() {
	if w := l.writer.Load(); w == nil || !w.tryDrain() {
		l.queue.signal()
	}
}

// tryDrain writes the queue without blocking, if it is small and no other goroutine is writing. It reports
// false if anything is left for the lane's goroutine.
func (w *laneWriter) tryDrain() bool {
	if w.raw == nil || w.lane.queue.bytes() > flushBytes || !w.mu.TryLock() {
		return false
	}
	defer w.mu.Unlock()
	if w.stopped {
		return false
	}
	if !w.nextBatch() {
		return true
	}
	for len(w.rest) > 0 {
		n := writeNow(w.raw, w.rest[0])
		w.advance(n)
		if n == 0 {
			return false
		}
	}
	w.finishBatch()
	return len(w.items) == 0
}

// nextBatch encodes the next items into the batch, unless a part of the previous batch is unwritten. It reports
// whether there is anything to write.
func (w *laneWriter) nextBatch() bool {
	if len(w.rest) > 0 {
		return true
	}
	if len(w.items) == 0 {
		if cap(w.taken) > spareItems {
			w.taken = nil
		}
		w.taken = w.lane.queue.popAll(w.taken)
		w.items = w.taken
	}
	n := 0
	for n < len(w.items) && (n == 0 || w.cost+w.items[n].cost <= batchBytes) {
		w.items[n].encode(&w.batch)
		w.cost += w.items[n].cost
		n++
	}
	clear(w.items[:n])
	w.items = w.items[n:]
	w.rest = w.batch.buffers()
	return n > 0
}

// write writes the rest of the batch. It blocks for as long as the connection makes progress.
func (w *laneWriter) write() error {
	for len(w.rest) > 0 {
		if now := time.Now(); w.deadline.Sub(now) < hungTimeout-refreshInterval {
			w.deadline = now.Add(hungTimeout)
			if err := w.conn.SetWriteDeadline(w.deadline); err != nil {
				return err
			}
		}
		n, err := w.writeOnce()
		if err != nil && (n == 0 || !isTimeout(err)) {
			return err
		}
	}
	w.finishBatch()
	return nil
}

// writeOnce makes one write call. With TLS it writes only one record, because a TLS write that times out breaks
// the connection; so each record gets its own deadline.
func (w *laneWriter) writeOnce() (int64, error) {
	piece := w.rest[0]
	if w.isSecure {
		piece = piece[:min(len(piece), recordBytes)]
	} else if len(w.rest) > 1 {
		return w.rest.WriteTo(w.conn)
	}
	n, err := w.conn.Write(piece)
	w.advance(n)
	return int64(n), err
}

// advance removes n written bytes from the first piece of rest.
func (w *laneWriter) advance(n int) {
	w.rest[0] = w.rest[0][n:]
	if len(w.rest[0]) == 0 {
		w.rest[0] = nil // the batch reuses the slice, which must not keep the data in memory
		w.rest = w.rest[1:]
	}
}

// finishBatch counts a written batch and releases its share of the queue.
func (w *laneWriter) finishBatch() {
	w.lane.peer.sentFrames.Add(uint64(w.batch.frames))
	w.lane.peer.sentBytes.Add(uint64(w.batch.bytes()))
	w.lane.queue.release(w.cost)
	w.batch.reset()
	w.cost, w.rest = 0, nil
	w.written++
}

// stop keeps later flushes from using the connection. It returns how many frames were taken from the queue but
// not written.
func (w *laneWriter) stop() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.stopped = true
	return w.batch.frames + len(w.items)
}

// isClosed reports whether err comes from a connection that this side has closed.
func isClosed(err error) bool {
	return errors.Is(err, net.ErrClosed) || errors.Is(err, io.ErrClosedPipe)
}

func isTimeout(err error) bool {
	e, ok := errors.AsType[net.Error](err)
	return ok && e.Timeout()
}
