package server_test

import (
	"bufio"
	"crypto/tls"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/memnet"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
)

// These tests run in virtual time.

const (
	acceptEvents = "Accept: text/event-stream"
	blankJSON    = `{"error":{"code":"BLANK","text":"nothing is pinned there"}}`
)

// webUser is a client of the HTTP port of a board.
type webUser struct {
	t       *testing.T
	client  *http.Client
	url     string
	headers []string // sent with every request
}

func newWebUser(t *testing.T, s *server.Server, tlsConfig *tls.Config, headers ...string) webUser {
	u := webUser{t, webClient(t, tlsConfig), "http://" + s.HTTPAddr().String(), headers}
	if u.client.Timeout = time.Hour; tlsConfig != nil {
		u.url = "https://" + s.HTTPAddr().String()
	}
	return u
}

// openBoard opens a server with the default request timeout. change may be nil.
func openBoard(t *testing.T, change func(*config.Config)) (*boardService, *server.Server) {
	b, cfg := newBoardService(), anyPort(t)
	cfg.Raft.Tick, cfg.Limits.RequestTimeout = config.Default().Raft.Tick, config.Default().Limits.RequestTimeout
	if change != nil {
		change(cfg)
	}
	return b, openWith(t, cfg, b.service(), server.Options{})
}

// webResponse is a response whose body is still to be read.
type webResponse struct {
	*http.Response
	t     *testing.T
	lines *bufio.Reader
}

// start sends a request, and returns a function that waits for the headers of the response.
func (u webUser) start(method, path, body string, headers ...string) func() webResponse {
	u.t.Helper()
	request, err := http.NewRequestWithContext(u.t.Context(), method, u.url+path, strings.NewReader(body))
	if err != nil {
		u.t.Fatal(err)
	}
	for _, line := range append(headers, u.headers...) {
		name, value, _ := strings.Cut(line, ": ")
		request.Header.Add(name, value)
	}
	var response *http.Response
	done := make(chan struct{})
	go func() {
		defer close(done)
		response, err = u.client.Do(request)
	}()
	return func() webResponse {
		u.t.Helper()
		if <-done; err != nil {
			u.t.Fatal(err)
		}
		u.t.Cleanup(func() { _ = response.Body.Close() })
		return webResponse{response, u.t, bufio.NewReader(response.Body)}
	}
}

// get reads the note "a".
func (u webUser) get(headers ...string) webResponse {
	u.t.Helper()
	return u.start("GET", "/note?key=a", "", headers...)()
}

// wait starts a long poll for a change of the note "a", and waits until the server has received it.
func (u webUser) wait() func() webResponse {
	u.t.Helper()
	response := u.start("GET", "/note?key=a", "", "Connect-After: "+u.get().id(), "Connect-Wait: 10m")
	settle()
	return response
}

func (r webResponse) id() string { return r.Header.Get("Connect-Id") }

// expect checks the status, and that the body contains text.
func (r webResponse) expect(status int, text string) webResponse {
	r.t.Helper()
	if body, err := io.ReadAll(r.lines); err != nil || r.StatusCode != status || !strings.Contains(string(body), text) {
		r.t.Fatalf("got %d %.200q, %v, want %d %.200q", r.StatusCode, body, err, status, text)
	}
	return r
}

// block returns the next event or comment of a stream.
func (r webResponse) block() (text string) {
	r.t.Helper()
	for !strings.HasSuffix(text, "\n\n") {
		line, err := r.lines.ReadString('\n')
		if text += line; err != nil {
			r.t.Fatalf("status %d: %.200q, %v", r.StatusCode, text, err)
		}
	}
	return strings.TrimSuffix(text, "\n\n")
}

// event returns the next event of a stream.
func (r webResponse) event() string {
	r.t.Helper()
	for {
		if text := r.block(); !strings.HasPrefix(text, ":") {
			return text
		}
	}
}

func (r webResponse) expectResult(data string) (id string) {
	r.t.Helper()
	text := r.event()
	id, hasID := strings.CutPrefix(text, "id: ")
	id, hasData := strings.CutSuffix(id, "\ndata: "+data)
	if !hasID || !hasData {
		r.t.Fatalf("got the event %.200q, want the result %.200q", text, data)
	}
	return id
}

func (r webResponse) expectEnd(code string) {
	r.t.Helper()
	if text := r.event(); !strings.HasPrefix(text, "event: end\ndata: {\"error\":{\"code\":\""+code+`"`) {
		r.t.Fatalf("got the event %.200q, want an end event with code %s", text, code)
	}
	if rest, err := io.ReadAll(r.lines); err != nil || len(rest) > 0 {
		r.t.Fatalf("after the end: %q, %v", rest, err)
	}
}

// expectComments checks that a stream has only comments for some time, and is never silent for longer than gap.
func (r webResponse) expectComments(prefix string, during, gap time.Duration) {
	r.t.Helper()
	for end := time.Now().Add(during); time.Now().Before(end); {
		start := time.Now()
		if text := r.block(); !strings.HasPrefix(text, prefix) || time.Since(start) > gap {
			r.t.Fatalf("got %q after %v, want %q within %v", text, time.Since(start), prefix, gap)
		}
	}
}

func TestHTTPWatchEventStream(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		b, s := openBoard(t, nil)
		u := newWebUser(t, s, nil)
		get, post := u.get(acceptEvents), u.start("POST", "/note", `"a"`, acceptEvents)()
		head := u.start("HEAD", "/note?key=a", "", acceptEvents)().expect(200, "")
		for name, want := range map[string]string{"Content-Type": "text/event-stream", "Cache-Control": "no-store",
			"X-Accel-Buffering": "no"} {
			if get.Header.Get(name) != want || head.Header.Get(name) != want {
				t.Errorf("unexpected %s header: %q for GET, %q for HEAD", name, get.Header.Get(name), head.Header.Get(name))
			}
		}
		old := get.expectResult(blankJSON)
		post.expectResult(blankJSON)
		b.set(t, s, "elsewhere", "x")
		get.expectComments(": unchanged at index ", 2*time.Minute, 4*time.Second) // beyond all deadlines of a plain request
		b.set(t, s, "a", "two\r\nlines")
		id := get.expectResult(`"two\r\nlines"`)
		post.expectResult(`"two\r\nlines"`)

		u.get(acceptEvents, "Last-Event-ID: "+old).expectResult(`"two\r\nlines"`)
		for _, other := range []string{id + "-20260102030405-00ff00ff00ff00ff", "999" + id} {
			reset := u.get(acceptEvents, "Last-Event-ID: "+other)
			if text := reset.event(); text != "event: anew\ndata: {\"generation\":\"\"}" {
				t.Errorf("after %s: %q", other, text)
			}
			reset.expectResult(`"two\r\nlines"`)
		}
		resumed := u.get(acceptEvents, "Last-Event-ID: "+id)
		b.set(t, s, "a", "next")
		resumed.expectResult(`"next"`)

		b.set(t, s, "a", "panic")
		resumed.expectEnd("ERR")
		u.get(acceptEvents).expect(400, "panicked")
	})
}

func TestStreamIsNotSilentWithALongElectionTimeout(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		_, s := openBoard(t, func(c *config.Config) { c.Raft.Tick = 2 * time.Second })
		stream := newWebUser(t, s, nil).get(acceptEvents)
		stream.expectResult(blankJSON)
		stream.expectComments(":", time.Minute, 11*time.Second)
	})
}

func TestHTTPLongPoll(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		b, s := openBoard(t, nil)
		u := newWebUser(t, s, nil)
		id := u.get().expect(409, blankJSON).id()
		expectAfter := func(want time.Duration, status int, headers ...string) webResponse {
			t.Helper()
			start := time.Now()
			r := u.get(headers...).expect(status, "")
			if took := time.Since(start); took < want || took > want+time.Second || r.id() == "" {
				t.Fatalf("%q: got ID %q after %v, want one after %v", headers, r.id(), took, want)
			}
			return r
		}
		expectAfter(0, 409, "Connect-Wait: 1m")
		expectAfter(0, 204, "Connect-After: "+id, "Connect-Wait: 0")
		expectAfter(30*time.Second, 204, "Connect-After: "+id)
		id = expectAfter(70*time.Second, 204, "Connect-After: "+id, "Connect-Wait: 70").id()

		response := u.start("POST", "/note", `"a"`, "Connect-After: "+id, "Connect-Wait: 2m")
		b.set(t, s, "elsewhere", "x")
		time.Sleep(time.Minute)
		b.set(t, s, "a", "one")
		changed := response().expect(200, `"one"`)
		if h := changed.Header; h.Get("Connect-Anew") != "" || h.Get("Cache-Control") != "no-store" {
			t.Errorf("headers = %v, want no-store and no Connect-Anew", h)
		}
		expectAfter(0, 200, "Connect-After: "+id)
		expectAfter(time.Second, 204, "Connect-After: "+changed.id(), "Connect-Wait: 1s")
		if h := expectAfter(0, 200, "Connect-After: "+changed.id()+"-20260102030405-00ff00ff00ff00ff").Header; h.Get("Connect-Anew") != "true" {
			t.Errorf("ID from another generation: headers = %v, want Connect-Anew", h)
		}
	})
}

func TestInvalidHTTPWatchRequests(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		_, s := openBoard(t, nil)
		u := newWebUser(t, s, nil)
		for _, header := range []string{acceptEvents, "Connect-Wait: 1s", "Connect-After: " + u.get().id()} {
			if header == acceptEvents { // earlier releases ignore this header on writes
				u.start("POST", "/pin", `{"key":"other","text":"x"}`, header)().expect(200, "true")
			} else {
				u.start("POST", "/pin", `{"key":"a","text":"x"}`, header)().expect(400, "'pin' is a write")
			}
			u.start("GET", "/note?key=a&key=b", "", header)().expect(400, "2 times")
			u.get(header, "Connect-Group: 7").expect(404, "NOGROUP")
			u.get(header, "Origin: http://localhost").expect(403, "web pages")
		}
		u.get("Connect-After: 12").expect(400, `{"error":{"code":"ERR","text":"Connect-After is`)
		u.get().expect(409, blankJSON)
	})
}

// An ID is valid on every node. A node without a quorum returns an error instead of reporting no change.
func TestHTTPWatchOnThreeNodes(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		b, configs := newBoardService(), threeConfigs(t)
		for i, cfg := range configs {
			cfg.Members[i].HTTP = nettest.Address(t)
		}
		servers := serveAll(t, configs, b.service)
		b.set(t, servers[0], "a", "one")
		id := newWebUser(t, servers[0], nil).get(acceptEvents).expectResult(`"one"`)
		u := newWebUser(t, servers[1], nil)
		u.get("Connect-After: "+id, "Connect-Wait: 1").expect(204, "")
		stream := u.get(acceptEvents, "Last-Event-ID: "+id)
		b.set(t, servers[2], "a", "two")
		id = stream.expectResult(`"two"`)

		poll := u.wait()
		leaveAlone(t, servers, 1)
		stream.expectEnd("CLUSTERDOWN")
		poll().expect(503, "CLUSTERDOWN")
		u.get("Connect-After: "+id, "Connect-Wait: 0").expect(503, "CLUSTERDOWN")
		ended := u.get(acceptEvents).expectHeader("Content-Type", "text/event-stream")
		ended.expectEnd("CLUSTERDOWN")
		ended.expect(200, "") // EventSource reconnects only after this status
	})
}

func TestHTTPWatchEndsWhenUserIsRemoved(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "users.toml")
		writeUsers(t, path, "reader", "ops")
		b, s := openBoard(t, func(c *config.Config) { c.Access.Users = path })
		newWebUser(t, s, nil).get(acceptEvents).expect(401, "NOAUTH")
		reader := newWebUser(t, s, nil, "Authorization: Basic "+base64.StdEncoding.EncodeToString([]byte("reader:pass of reader")))
		revoked, authorized := reader.get(acceptEvents), newWebUser(t, s, nil, "Authorization: Bearer "+opsToken).get(acceptEvents)
		revoked.expectResult(blankJSON)
		authorized.expectResult(blankJSON)
		poll := reader.wait()
		writeUsers(t, path, "ops")
		start := time.Now()
		revoked.expectEnd("NOAUTH")
		if h := poll().expect(401, "NOAUTH").Header; h.Get("WWW-Authenticate") == "" || time.Since(start) > usersReloadTime+3*time.Second {
			t.Errorf("got 401 after %v with headers %v, want a prompt response with WWW-Authenticate", time.Since(start), h)
		}
		b.set(t, s, "a", "one")
		authorized.expectResult(`"one"`)
	})
}

func TestHTTPWatchLimits(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		b, s := openBoard(t, func(c *config.Config) { c.Limits.Subscribers, c.Limits.SubscribedBytes = 1, 8<<10 })
		u := newWebUser(t, s, nil)
		poll := dialAt(t, s.HTTPAddr().String())
		poll.send(fmt.Sprintf("GET /note?key=a HTTP/1.1\r\nHost: test\r\nConnect-After: %s\r\n\r\n", u.get().id()))
		settle()
		u.get(acceptEvents).expect(503, "FOLLOWLIMIT")
		_ = poll.conn.Close()
		settle()
		closing := u.get(acceptEvents) // takes the slot of the disconnected client
		closing.expectResult(blankJSON)
		_ = closing.Body.Close()
		settle()
		growing := u.get(acceptEvents)
		growing.expectResult(blankJSON)
		b.set(t, s, "a", strings.Repeat("x", 8<<10))
		growing.expectEnd("FOLLOWLIMIT")
	})
}

func TestHTTPWatchersLeaveConnectionsForWrites(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		_, s := openBoard(t, func(c *config.Config) { c.Limits.Connections = 3 })
		u := newWebUser(t, s, nil)
		streams := []webResponse{u.get(acceptEvents), u.get(acceptEvents)}
		u.get(acceptEvents).expect(503, "limits.connections")
		settle()
		idle := dialAt(t, s.HTTPAddr().String())
		settle()
		u.start("POST", "/pin", `{"key":"a","text":"one"}`)().expect(200, "true")
		idle.expectEnd()
		for _, stream := range streams {
			stream.expectResult(blankJSON)
			stream.expectResult(`"one"`)
		}
	})
}

// oversizedNote is a note whose JSON is three times as large as the buffer of a connection.
var oversizedNote = strings.Repeat("\x01", memnet.BufferBytes/2)

func TestStreamEndsOnlyIfItsClientReadsNothing(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	for _, mode := range []string{"off", "optional", "tls"} {
		t.Run(mode, func(t *testing.T) {
			nettest.Virtual(t, func(t *testing.T) {
				settings, known := writeCertificates(t)
				settings.Peers, settings.Clients, settings.Operators = "mutual", mode, "off"
				b, s := openBoard(t, func(c *config.Config) { c.TLS, c.Limits.Subscribers = settings, 1 })
				tlsConfig, timeout := known["TLS"], 10*time.Second
				if mode == "off" {
					tlsConfig = nil
				}
				u := newWebUser(t, s, tlsConfig)
				b.set(t, s, "a", oversizedNote)
				slow := u.get(acceptEvents)
				for range 10 {
					time.Sleep(timeout / 2)
					if _, err := slow.lines.Discard(64 << 10); err != nil {
						t.Fatal(err)
					}
				}
				u.get(acceptEvents).expect(503, "FOLLOWLIMIT")
				time.Sleep(2*timeout + time.Second)
				if status := u.start("HEAD", "/note?key=b", "", acceptEvents)().StatusCode; status != 200 {
					t.Errorf("status = %d, want 200: the stalled client still holds its slot", status)
				}
				if _, err := io.Copy(io.Discard, slow.lines); err == nil {
					t.Error("stream ended with EOF, want an error")
				}
			})
		})
	}
}

func TestCloseDoesNotWaitForHTTPWatchers(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		b, s := openBoard(t, nil)
		u := newWebUser(t, s, nil)
		b.set(t, s, "large", oversizedNote)
		u.start("GET", "/note?key=large", "", acceptEvents)() // the body is never read
		stream, poll := u.get(acceptEvents), u.wait()
		stream.expectResult(blankJSON)
		start := time.Now()
		if closeServer(t, s); time.Since(start) > time.Second {
			t.Errorf("Close took %v, want at most 1s", time.Since(start))
		}
		stream.expectEnd("CLOSED")
		poll().expect(503, "CLOSED")
	})
}
