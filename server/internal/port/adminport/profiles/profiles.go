// Package profiles serves the runtime's profiles under /debug/pprof/, with the paths and parameters that
// "go tool pprof" uses.
//
// It replaces net/http/pprof, whose init function registers handlers on http.DefaultServeMux. A program that imports
// package server and serves that mux would expose its profiles without authentication.
package profiles

import (
	"bytes"
	"context"
	"fmt"
	"html"
	"io"
	"net/http"
	"os"
	"runtime"
	"runtime/pprof"
	"runtime/trace"
	"strconv"
	"strings"
	"time"

	"github.com/google/pprof/profile"

	"github.com/connectraft/connect/internal/system/async"
)

// Register adds the handlers to mux.
func Register(mux *http.ServeMux) {
	mux.HandleFunc("GET /debug/pprof/{$}", index)
	mux.HandleFunc("GET /debug/pprof/{name}", named)
	mux.HandleFunc("GET /debug/pprof/cmdline", commandLine)
	mux.HandleFunc("GET /debug/pprof/symbol", symbols)
	mux.Handle("GET /debug/pprof/profile", recording{pprof.StartCPUProfile, pprof.StopCPUProfile, 30 * time.Second})
	mux.Handle("GET /debug/pprof/trace", recording{trace.Start, trace.Stop, time.Second})
}

func index(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	names := []string{"cmdline", "profile", "trace"}
	for _, p := range pprof.Profiles() {
		names = append(names, p.Name())
	}
	fmt.Fprintln(w, "<!doctype html><title>Profiles</title>")
	for _, name := range names {
		fmt.Fprintf(w, "<a href=\"%[1]s?debug=1\">%[1]s</a><br>\n", html.EscapeString(name))
	}
}

func commandLine(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	fmt.Fprint(w, strings.Join(os.Args, "\x00"))
}

// symbols resolves the addresses in the query, separated by plus signs, to function names.
func symbols(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	fmt.Fprintln(w, "num_symbols: 1") // pprof only checks that the number is not zero
	for text := range strings.SplitSeq(r.URL.RawQuery, "+") {
		address, _ := strconv.ParseUint(text, 0, 64) // an invalid address becomes 0, which matches no function
		if function := runtime.FuncForPC(uintptr(address)); function != nil {
			fmt.Fprintf(w, "%#x %s\n", address, function.Name())
		}
	}
}

// recording serves a profile that the runtime writes between start and stop.
type recording struct {
	start           func(io.Writer) error
	stop            func()
	defaultDuration time.Duration
}

func (p recording) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	duration, ok := parseSeconds(r)
	if !ok {
		duration = p.defaultDuration
	}
	extendDeadline(w, duration)
	w.Header().Set("Content-Type", "application/octet-stream")
	if r.Method == http.MethodHead {
		return
	}
	if err := p.start(w); err != nil {
		fail(w, http.StatusInternalServerError, err.Error())
		return
	}
	defer p.stop()
	async.Sleep(r.Context(), duration) // a canceled request gets what was recorded so far
}

// named serves a profile of runtime/pprof, such as heap. debug=1 or 2 selects a text format, gc=1 collects garbage
// first, and seconds=N returns a delta profile.
func named(w http.ResponseWriter, r *http.Request) {
	p := pprof.Lookup(r.PathValue("name"))
	if p == nil {
		fail(w, http.StatusNotFound, "unknown profile; see /debug/pprof/ for the list")
		return
	}
	debug, _ := strconv.Atoi(r.FormValue("debug"))
	w.Header().Set("Content-Type", "application/octet-stream")
	if r.FormValue("seconds") == "" {
		if gc, _ := strconv.Atoi(r.FormValue("gc")); gc > 0 {
			runtime.GC()
		}
		if debug != 0 {
			w.Header().Set("Content-Type", "text/plain; charset=utf-8")
		}
		_ = p.WriteTo(w, debug) // fails only if the client has disconnected
		return
	}

	duration, ok := parseSeconds(r)
	if !ok || debug != 0 {
		fail(w, http.StatusBadRequest, "seconds must be a positive number, and cannot be combined with debug")
		return
	}
	if r.Method == http.MethodHead {
		return
	}
	extendDeadline(w, duration)
	change, err := delta(r.Context(), p, duration)
	if err != nil {
		fail(w, http.StatusInternalServerError, err.Error())
		return
	}
	_ = change.Write(w)
}

// delta returns the samples that p gains during the given time.
func delta(ctx context.Context, p *pprof.Profile, duration time.Duration) (*profile.Profile, error) {
	before, err := capture(p)
	if err != nil {
		return nil, err
	}
	if !async.Sleep(ctx, duration) {
		return nil, ctx.Err()
	}
	after, err := capture(p)
	if err != nil {
		return nil, err
	}
	before.Scale(-1)
	after.DurationNanos = duration.Nanoseconds()
	return profile.Merge([]*profile.Profile{before, after})
}

func capture(p *pprof.Profile) (*profile.Profile, error) {
	var encoded bytes.Buffer
	if err := p.WriteTo(&encoded, 0); err != nil {
		return nil, err
	}
	return profile.Parse(&encoded)
}

// parseSeconds returns the parameter seconds, and whether it is a positive number.
func parseSeconds(r *http.Request) (time.Duration, bool) {
	duration, err := time.ParseDuration(r.FormValue("seconds") + "s")
	return duration, err == nil && duration > 0
}

// extendDeadline replaces the write deadline of the server, which a long profile would exceed.
func extendDeadline(w http.ResponseWriter, duration time.Duration) {
	const writeTimeout = 2 * time.Minute
	// If the connection has no deadlines, there is nothing to extend.
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(duration + writeTimeout))
}

// fail sends an error. "go tool pprof" prints the text only if the header X-Go-Pprof is set.
func fail(w http.ResponseWriter, status int, text string) {
	w.Header().Set("X-Go-Pprof", "1")
	http.Error(w, text, status)
}
