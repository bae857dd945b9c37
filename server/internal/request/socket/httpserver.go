package socket

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

// HTTPServer is an HTTP server whose clients cannot exhaust the node: it bounds their connections, their requests and
// the time for each.
type HTTPServer struct {
	name     string
	listener net.Listener
	logger   *slog.Logger
	http     *http.Server
	served   sync.WaitGroup
	bodyTime time.Duration // for the body of a request to arrive
	limit    int64         // connections
	open     atomic.Int64  // of them
	idle     struct {      // connections that carry no request now
		sync.Mutex
		conns map[net.Conn]struct{}
	}

	// slots has a token for each request under way; Close takes all of them.
	slots  chan struct{}
	cancel context.CancelFunc // ends the contexts of all requests

	streams    context.Context // ends when the connections of streams are to be closed
	endStreams context.CancelFunc
}

const (
	httpHeaderBytes = 16 << 10
	HTTPReadTime    = 10 * time.Second       // for a header, and at least for a body
	httpCloseTime   = 250 * time.Millisecond // for answers under way when the server closes
	// httpIdleTime is longer than the 1 to 10 minutes for which most load balancers keep an idle connection. If the server
	// closed it first, a request that was on its way would be lost.
	httpIdleTime = 11 * time.Minute
)

// NewHTTPServer makes a server for at most so many connections. name appears in the log. bodyTime bounds reading the
// body of a request, and writeTime the whole answer.
func NewHTTPServer(name string, l net.Listener, handler http.Handler, logger *slog.Logger, connections int,
	bodyTime, writeTime time.Duration,
) *HTTPServer {
	h := &HTTPServer{name: name, listener: l, logger: logger, bodyTime: bodyTime, limit: int64(connections),
		slots: make(chan struct{}, connections)}
	h.idle.conns = make(map[net.Conn]struct{})
	ctx, cancel := context.WithCancel(context.Background())
	h.cancel = cancel
	h.streams, h.endStreams = context.WithCancel(context.Background())
	h.http = &http.Server{
		Handler:           h.bounded(handler),
		BaseContext:       func(net.Listener) context.Context { return ctx },
		ConnContext:       withStreamConn,
		MaxHeaderBytes:    httpHeaderBytes,
		ReadHeaderTimeout: HTTPReadTime,
		WriteTimeout:      writeTime,
		IdleTimeout:       httpIdleTime,
		ConnState:         h.track,
		ErrorLog:          slog.NewLogLogger(logger.Handler(), slog.LevelDebug),
	}
	return h
}

// bounded lets Close wait for requests, forbids caching, and gives each body a time to arrive. A read timeout for the whole
// server would also end slow answers, such as a profile, because net/http keeps reading during an answer.
func (h *HTTPServer) bounded(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "no-store") // a caching proxy would serve stale reads
		select {
		case h.slots <- struct{}{}:
			defer func() { <-h.slots }()
		default:
			http.Error(w, "too many requests, or the server is shutting down", http.StatusServiceUnavailable)
			return
		}
		if r.ContentLength != 0 {
			_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(h.bodyTime))
		}
		next.ServeHTTP(w, r)
	})
}

// track follows the state of a connection. Beyond the limit it closes an idle connection: otherwise clients that keep
// connections open would lock out the liveness probe.
func (h *HTTPServer) track(conn net.Conn, state http.ConnState) {
	h.idle.Lock()
	defer h.idle.Unlock()
	switch state {
	case http.StateNew:
		if h.open.Add(1) > h.limit {
			h.makeRoomLocked(conn)
		}
		h.idle.conns[conn] = struct{}{}
	case http.StateIdle:
		h.idle.conns[conn] = struct{}{}
	case http.StateActive:
		delete(h.idle.conns, conn)
	case http.StateClosed, http.StateHijacked:
		delete(h.idle.conns, conn)
		h.open.Add(-1)
	}
}

// makeRoomLocked closes an idle connection, or the new one if none is idle.
func (h *HTTPServer) makeRoomLocked(latest net.Conn) {
	for conn := range h.idle.conns {
		delete(h.idle.conns, conn)
		_ = Underlying(conn).Close() // at once, without the close alert of TLS
		return
	}
	_ = Underlying(latest).Close()
}

// Addr returns the address of the listener.
func (h *HTTPServer) Addr() net.Addr { return h.listener.Addr() }

// Start begins to serve.
func (h *HTTPServer) Start() {
	h.served.Go(func() {
		if err := h.http.Serve(h.listener); !errors.Is(err, http.ErrServerClosed) {
			h.logger.Error("listener stopped", "listener", h.name, "error", err)
		}
	})
}

// Drain takes no more requests, and waits for answers under way until ctx ends. Shutdown alone would also wait, for five
// seconds, for the first request of a connection that has just been made.
func (h *HTTPServer) Drain(ctx context.Context) {
	farewell := time.AfterFunc(LastRequestsTime, func() {
		h.closeIdle()
		h.endStreams()
	})
	defer farewell.Stop()
	_ = h.http.Shutdown(ctx)
}

// closeIdle closes the connections that carry no request.
func (h *HTTPServer) closeIdle() {
	h.idle.Lock()
	defer h.idle.Unlock()
	for conn := range h.idle.conns {
		_ = Underlying(conn).Close()
	}
}

// Close ends the server. It waits only a moment for answers under way, because Shutdown counts a connection that never
// carried a request as one of them. Long requests end with their context.
func (h *HTTPServer) Close() {
	h.cancel()
	defer h.endStreams()
	ctx, cancel := context.WithTimeout(context.Background(), httpCloseTime)
	defer cancel()
	if err := h.http.Shutdown(ctx); err != nil {
		_ = h.http.Close()
	}
	_ = h.listener.Close() // when it was never started
	h.served.Wait()
	for range cap(h.slots) {
		h.slots <- struct{}{}
	}
}

// LastRequestsTime is how long a stopping server still reads requests, to refuse them.
const LastRequestsTime = 200 * time.Millisecond
