// Package logqueue lets a program log without ever waiting for the reader of its log.
//
// A pipe that is not read fills within a minute, and from then on a plain handler of log/slog blocks
// every goroutine that logs: with a node, its event loops. Here a bounded queue stands in between, and one
// goroutine calls the handler.
package logqueue

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"
)

const (
	linesMax  = 4096
	bytesMax  = 4 << 20
	lineBytes = 512 // about what a line takes besides its text
	// closeTime is how long Close waits for the handler to take what is left.
	closeTime = 2 * time.Second
)

// Protect returns a logger that logs what logger does and never waits. A line is dropped and counted if the queue is
// full or the handler returns an error. The number of dropped lines is logged before the next line.
//
// Close writes what is left, for at most two seconds; later lines are dropped. Only the first call of Protect owns the
// queue: for a logger that is protected already, or that discards everything, Protect returns the logger itself and a
// Close that does nothing.
func Protect(logger *slog.Logger) (protected *slog.Logger, Close func()) {
	given := logger.Handler()
	if _, ok := given.(*handler); ok || given == slog.DiscardHandler {
		return logger, func() {}
	}
	q := &queue{handler: given, done: make(chan struct{})}
	q.wake.L = &q.mu
	go q.run()
	return slog.New(&handler{next: given, queue: q}), q.close
}

// handler queues the records for another handler.
type handler struct {
	next  slog.Handler
	queue *queue
}

var _ slog.Handler = (*handler)(nil)

// Enabled asks the underlying handler.
func (h *handler) Enabled(ctx context.Context, level slog.Level) bool {
	return h.next.Enabled(ctx, level)
}

// Handle queues a record, or drops it. It never waits.
func (h *handler) Handle(ctx context.Context, r slog.Record) error {
	h.queue.put(line{handler: h.next, ctx: context.WithoutCancel(ctx), record: r.Clone(), bytes: size(r)})
	return nil
}

// WithAttrs returns a handler with the same queue.
func (h *handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return &handler{next: h.next.WithAttrs(attrs), queue: h.queue}
}

// WithGroup returns a handler with the same queue.
func (h *handler) WithGroup(name string) slog.Handler {
	return &handler{next: h.next.WithGroup(name), queue: h.queue}
}

// size is about the memory that a record holds.
func size(r slog.Record) int {
	n := lineBytes + len(r.Message)
	r.Attrs(func(a slog.Attr) bool {
		if a.Value.Kind() == slog.KindString {
			n += len(a.Value.String())
		}
		return true
	})
	return n
}

// line is a record that waits for its handler.
type line struct {
	handler slog.Handler // nil = there is no record, only lines that were dropped
	ctx     context.Context
	record  slog.Record
	bytes   int
	dropped uint64 // lines dropped between the previous line and this one
}

// queue has the lines of one logger and of all that were derived from it, in their order.
type queue struct {
	handler slog.Handler  // receives the reports of dropped lines
	wake    sync.Cond     // there is something to do
	done    chan struct{} // closed when run has ended

	mu struct {
		sync.Mutex
		lines   []line
		bytes   int
		dropped uint64 // since the newest of lines
		closed  bool   // nothing is put any more
	}
}

func (q *queue) put(l line) {
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case q.mu.closed:
		return
	case len(q.mu.lines) >= linesMax || q.mu.bytes+l.bytes > bytesMax:
		q.mu.dropped++
		return
	}
	l.dropped, q.mu.dropped = q.mu.dropped, 0
	q.mu.lines = append(q.mu.lines, l)
	q.mu.bytes += l.bytes
	q.wake.Signal()
}

// next waits for the next line; false when the queue is closed and empty.
func (q *queue) next() (l line, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.mu.lines) == 0 && q.mu.dropped == 0 && !q.mu.closed {
		q.wake.Wait()
	}

	if len(q.mu.lines) == 0 {
		l.dropped, q.mu.dropped = q.mu.dropped, 0
		return l, l.dropped > 0
	}
	l, q.mu.lines[0] = q.mu.lines[0], line{}
	q.mu.lines = q.mu.lines[1:]
	q.mu.bytes -= l.bytes
	return l, true
}

// run gives the lines to their handlers until the queue is closed and empty.
func (q *queue) run() {
	defer close(q.done)
	missing := uint64(0) // lines since the last one that was written
	for l, ok := q.next(); ok; l, ok = q.next() {
		missing += l.dropped
		if missing > 0 && handle(q.handler, context.Background(), missingLines(missing)) == nil {
			missing = 0
		}
		if l.handler != nil && handle(l.handler, l.ctx, l.record) != nil {
			missing++
		}
	}
}

func missingLines(count uint64) slog.Record {
	r := slog.NewRecord(time.Now(), slog.LevelWarn, "log lines were dropped because the log output is too slow", 0)
	r.Add("lines", count)
	return r
}

// handle calls a handler. It turns a panic into an error, because a panic on this goroutine would crash the process.
func handle(h slog.Handler, ctx context.Context, r slog.Record) (err error) {
	defer func() {
		if v := recover(); v != nil {
			err = fmt.Errorf("logqueue: panic in the handler: %v", v)
		}
	}()
	return h.Handle(ctx, r)
}

// close ends the queue. Lines that are not written within closeTime are discarded.
func (q *queue) close() {
	q.mu.Lock()
	q.mu.closed = true
	q.mu.Unlock()
	q.wake.Signal()
	select {
	case <-q.done:
	case <-time.After(closeTime):
		q.mu.Lock()
		q.mu.lines, q.mu.dropped = nil, 0
		q.mu.Unlock()
	}
}
