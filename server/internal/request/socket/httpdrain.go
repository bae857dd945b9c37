package socket

import (
	"context"
	"io"
	"net/http"
	"time"
)

// DrainTimeout is how long a stopping server keeps reading the requests that are in transit.
const DrainTimeout = 200 * time.Millisecond

// StopAccepting closes the listener. From then on, each response ends its connection, so that the client moves to another node.
func (h *HTTPServer) StopAccepting() {
	h.isDraining.Store(true)
	_ = h.listener.Close()
	h.served.Wait() // until the last accepted connection is counted
}

// Drain serves the requests in transit, and waits for active ones until ctx is done. Call StopAccepting first.
func (h *HTTPServer) Drain(ctx context.Context) {
	const interval = DrainTimeout / 10

	// Shutdown closes every connection that is between two requests, although its client may already have sent the next one.
	for end := time.Now().Add(DrainTimeout); h.open.Load() > 0 && time.Now().Before(end); {
		time.Sleep(interval)
	}
	h.closeStreams()

	// Shutdown would wait five seconds for the first request on a new connection. It goes first, because it sends TLS's closing alert.
	timer := time.AfterFunc(interval, h.closeIdle)
	defer timer.Stop()
	_ = h.http.Shutdown(ctx)
}

func (h *HTTPServer) closeIdle() {
	h.idle.Lock()
	defer h.idle.Unlock()
	for conn := range h.idle.conns {
		_ = Underlying(conn).Close()
	}
}

// drainWriter adds "Connection: close" to a response that is written during a drain, even if its request arrived earlier. The
// handler must call WriteHeader. http.Server.SetKeepAlivesEnabled would add the header too, but closes idle connections at once.
type drainWriter struct {
	http.ResponseWriter
	server *HTTPServer
}

// Unwrap is called by http.ResponseController.
func (w drainWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w drainWriter) WriteHeader(status int) {
	if w.server.isDraining.Load() {
		w.Header().Set("Connection", "close")
	}
	w.ResponseWriter.WriteHeader(status)
}

// MaxBytesReader is http.MaxBytesReader for the handlers of an [HTTPServer]. That function needs the writer of net/http itself to end
// the connection. With a wrapper, the response to an oversized body would wait for the rest of that body.
func MaxBytesReader(w http.ResponseWriter, body io.ReadCloser, limit int64) io.Reader {
	if wrapper, ok := w.(drainWriter); ok {
		w = wrapper.Unwrap()
	}
	return http.MaxBytesReader(w, body, limit)
}
