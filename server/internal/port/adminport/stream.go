package adminport

import (
	"context"
	"encoding/json"
	"net/http"
	"time"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/server/internal/request/auth"
)

const (
	streamPeriod    = 5 * time.Second  // between two empty lines, which keep the connection alive
	progressPeriod  = time.Second      // between two lines about the same step
	streamWriteTime = 10 * time.Second // for the caller to take a line
)

// stream is an answer of JSON lines without a time limit. Only the goroutine of its request uses it.
type stream struct {
	w       http.ResponseWriter
	r       *http.Request
	timeout time.Duration // of each write
	slots   chan struct{} // semaphore in which the stream holds a slot
}

// openStream begins an answer, unless too many streams are open. The caller must close the stream.
func (a *Port) openStream(w http.ResponseWriter, r *http.Request) (*stream, error) {
	return a.openStreamOf(w, r, "application/x-ndjson")
}

func (a *Port) openStreamOf(w http.ResponseWriter, r *http.Request, contentType string) (*stream, error) {
	streams := a.operationStreams
	if r.Method != http.MethodPost {
		streams = a.eventStreams
	}
	select {
	case streams <- struct{}{}:
	default:
		return nil, &admin.Error{Kind: admin.KindOverloaded, Outcome: admin.NotDone,
			Message: "too many streams are open on this node; retry later or use another node"}
	}
	s := &stream{w: w, r: r, slots: streams, timeout: streamWriteTime}
	w.Header().Set("Content-Type", contentType)
	w.Header().Set("X-Content-Type-Options", "nosniff")
	if _, err := s.Write(nil); err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

func (s *stream) close() { <-s.slots }

// send writes a line at once. An error means that the caller has left, or has lost its rights.
func (s *stream) send(v any) error { return json.NewEncoder(s).Encode(v) }

// keepAlive writes an empty line.
func (s *stream) keepAlive() error {
	_, err := s.Write([]byte{'\n'})
	return err
}

// Write sends p at once, with a new deadline. It fails if the caller may no longer read the stream.
func (s *stream) Write(p []byte) (int, error) {
	if err := context.Cause(s.r.Context()); err == auth.ErrRevoked {
		return 0, err
	}
	controller := http.NewResponseController(s.w)
	if err := controller.SetWriteDeadline(time.Now().Add(s.timeout)); err != nil {
		return 0, err
	}

	n, err := s.w.Write(p)
	if err != nil {
		return n, err
	}
	return n, controller.Flush()
}
