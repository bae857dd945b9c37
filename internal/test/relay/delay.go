package relay

import (
	"bytes"
	"io"
	"time"
)

// DelayedWriter adds latency to a stream without limiting its throughput. One goroutine may use it at a time.
type DelayedWriter struct {
	queue chan chunk
	done  chan struct{}
}

type chunk struct {
	due  time.Time
	data []byte
}

// NewDelayedWriter returns a writer to dst, which the caller must close. It discards data that dst does not accept.
func NewDelayedWriter(dst io.Writer) *DelayedWriter {
	w := &DelayedWriter{queue: make(chan chunk, 256), done: make(chan struct{})}
	go func() {
		defer close(w.done)
		for c := range w.queue {
			time.Sleep(time.Until(c.due))
			_, _ = dst.Write(c.data)
		}
	}()
	return w
}

// WriteAfter writes a copy of data after the delay, and after all earlier data.
func (w *DelayedWriter) WriteAfter(delay time.Duration, data []byte) {
	w.queue <- chunk{time.Now().Add(delay), bytes.Clone(data)}
}

// Close waits until all data is written.
func (w *DelayedWriter) Close() {
	close(w.queue)
	<-w.done
}
