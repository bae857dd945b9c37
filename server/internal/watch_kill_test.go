package internal_test

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/test/harness"
	"github.com/connectraft/connect/internal/test/porttest"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/waittest"
	"github.com/connectraft/connect/statemachine"
)

var killRounds = flag.Int("follow.rounds", 1, "how often TestWatchersSurviveKills kills each kind of node")

// tally is the state of the nodes that the test kills.
type tally struct{ statemachine.Map[string, mark] }

// mark is the number of a write and its log index.
type mark struct{ Count, Index uint64 }

var (
	addMark = statemachine.Write("add", func(s *tally, m statemachine.Meta, _ struct{}) (mark, error) {
		s.Set("last", mark{s.At("last").Count + 1, m.Index})
		return s.At("last"), nil
	})
	lastMark = statemachine.Read("last", func(s *tally, _ struct{}) (mark, error) { return s.At("last"), nil })
)

// The test kills real processes while a client writes. The writes stop right after each kill, so no later change can mask an update that
// was lost with the node.
func TestWatchersSurviveKills(t *testing.T) {
	var members []harness.Member
	var addresses, urls []string
	for a := range slices.Chunk(porttest.Addresses(t, 12), 4) {
		members = append(members, harness.Member{Client: a[0], Peer: a[1], Admin: a[2], HTTP: a[3]})
		addresses, urls = append(addresses, a[0]), append(urls, "http://"+a[3]+"/last")
	}
	c := proctest.NewWith(t, proctest.Self(t), "test", members, "")
	c.StartAll()
	c.Ready()

	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	stop := func() { cancel(); running.Wait() }
	defer stop()
	w := newMarker(t, addresses)
	subscribing := openClient(t, addresses)
	inGo, overHTTP := &observer{t: t, name: "Go"}, &observer{t: t, name: "HTTP"}
	running.Go(func() { inGo.watchUpdates(ctx, subscribing) })
	running.Go(func() { overHTTP.watchEvents(ctx, urls) })
	awaitCount := func(what string, count uint64) {
		c.Await(what, func() bool { return t.Failed() || min(inGo.count.Load(), overHTTP.count.Load()) >= count })
		if t.Failed() {
			t.FailNow()
		}
	}

	victims := []func() *proctest.Node{
		c.AwaitLeader,
		func() *proctest.Node { return nodeOfGoWatcher(c, overHTTP) },
		func() *proctest.Node { return c.Nodes[overHTTP.node.Load()] },
	}
	for _, choose := range slices.Repeat(victims, *killRounds) {
		before := uint64(len(w.marks))
		stopWriting := w.start(ctx, &running)
		awaitCount("the watchers get changes", before+20)
		victim := choose()
		c.Kill(victim)
		awaitCount(fmt.Sprintf("the last update arrives without node %d", victim.ID), stopWriting())
		c.Start(victim)
		c.Ready()
	}
	stop()
	inGo.check(w.marks)
	overHTTP.check(w.marks)
}

func openClient(t *testing.T, addresses []string) *client.Client {
	t.Helper()
	c, err := client.Open(client.Options{Addresses: addresses})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

var subscribersMetric = regexp.MustCompile(`(?m)^connect_subscribers(?:\{.*\})? (\d+)$`)

// nodeOfGoWatcher returns the node that has a watcher other than the HTTP stream.
func nodeOfGoWatcher(c *proctest.Cluster, stream *observer) (found *proctest.Node) {
	c.Await("a node has the Go watcher", func() bool {
		for i, n := range c.Nodes {
			_, metrics := n.Get("/metrics")
			match := subscribersMetric.FindSubmatch(metrics)
			if match == nil {
				continue
			}
			count, _ := strconv.Atoi(string(match[1]))
			if count > 1 || count == 1 && int64(i) != stream.node.Load() {
				found = n
			}
		}
		return found != nil
	})
	return found
}

// marker writes marks, each exactly once.
type marker struct {
	t       *testing.T
	session *client.Session
	marks   []mark // by count; the first one is the empty state
}

func newMarker(t *testing.T, addresses []string) *marker {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waittest.Max)
	defer cancel()
	session, err := openClient(t, addresses).OpenSession(ctx)
	if err != nil {
		t.Fatal(err)
	}
	return &marker{t: t, session: session, marks: make([]mark, 1)}
}

// start writes until stop is called, and once more after that. stop returns the last count.
func (w *marker) start(ctx context.Context, running *sync.WaitGroup) (stop func() uint64) {
	var isStopped atomic.Bool
	done := make(chan struct{})
	running.Go(func() {
		defer close(done)
		ctx, cancel := context.WithTimeout(ctx, waittest.Max)
		defer cancel()
		for isLast := false; !isLast; {
			isLast = isStopped.Load()
			m, err := addMark.Call(ctx, w.session, struct{}{})
			if err != nil || m.Count != uint64(len(w.marks)) {
				w.t.Errorf("write %d: %+v, %v", len(w.marks), m, err)
				return
			}
			w.marks = append(w.marks, m)
		}
	})
	return func() uint64 {
		isStopped.Store(true)
		<-done
		return uint64(len(w.marks) - 1)
	}
}

// observer records the updates that a watcher receives. While the watcher runs, other goroutines use only the atomic fields.
type observer struct {
	t           *testing.T
	name        string
	count       atomic.Uint64 // the count in the last update
	node        atomic.Int64  // which node has sent the last event of an HTTP stream
	seen        []statemachine.Update[mark]
	unconfirmed int
}

func (o *observer) record(result mark, index uint64) {
	o.seen = append(o.seen, statemachine.Update[mark]{Answer: result, Index: index})
	o.count.Store(result.Count)
}

func (o *observer) watchUpdates(ctx context.Context, c *client.Client) {
	for u, err := range lastMark.Updates(ctx, c, struct{}{}) {
		switch {
		case ctx.Err() != nil:
			return
		case errors.Is(err, statemachine.ErrUnconfirmed): // on a starved machine an election can take that long
			o.unconfirmed++
		case err != nil || u.IsAnew:
			o.t.Errorf("Go: %+v, %v", u, err)
		default:
			o.record(u.Answer, u.Index)
		}
	}
}

// watchEvents resumes its stream on the next node each time it ends.
func (o *observer) watchEvents(ctx context.Context, urls []string) {
	id := ""
	for node := 1; ctx.Err() == nil; node = (node + 1) % len(urls) { // the Go watcher starts on node 0
		request, err := http.NewRequestWithContext(ctx, http.MethodGet, urls[node], nil)
		if err != nil {
			o.t.Error(err)
			return
		}
		request.Close = true
		request.Header.Set("Accept", "text/event-stream")
		if id != "" {
			request.Header.Set("Last-Event-ID", id)
		}
		response, err := http.DefaultClient.Do(request)
		if err != nil { // the node is down
			continue
		}
		switch response.StatusCode {
		case http.StatusOK:
			id = o.readEvents(response.Body, node, id)
		case http.StatusServiceUnavailable, http.StatusGatewayTimeout:
			o.unconfirmed++
		default:
			o.t.Errorf("HTTP: status %s", response.Status)
		}
		_ = response.Body.Close()
	}
}

// readEvents reads a stream to its end, and returns the id of the last complete event.
func (o *observer) readEvents(stream io.Reader, node int, id string) string {
	fields := map[string]string{}
	for lines := bufio.NewScanner(stream); lines.Scan(); {
		if name, value, ok := strings.Cut(lines.Text(), ":"); ok {
			fields[name] = strings.TrimSpace(value)
		}
		if lines.Text() != "" {
			continue
		}
		var result mark
		var index uint64
		switch {
		case fields["event"] == "end" && strings.Contains(fields["data"], "CLUSTERDOWN"):
			o.unconfirmed++
		case fields["event"] != "":
			o.t.Errorf("HTTP: event %q", fields)
		case fields["data"] != "":
			_, err := fmt.Sscanf(fields["id"], "%d-", &index)
			err = errors.Join(err, json.Unmarshal([]byte(fields["data"]), &result))
			if err != nil || id != "" && result.Count <= o.count.Load() {
				o.t.Errorf("HTTP: event %q after count %d: %v", fields, o.count.Load(), err)
			}
			id = fields["id"]
			o.node.Store(int64(node))
			o.record(result, index)
		}
		clear(fields)
	}
	return id
}

// check compares all received updates with the writes.
func (o *observer) check(marks []mark) {
	var previous uint64
	for _, u := range o.seen {
		after, _ := slices.BinarySearchFunc(marks, u.Index, func(m mark, index uint64) int {
			if m.Index <= index {
				return -1
			}
			return 1
		})
		if want := marks[after-1]; u.Answer != want || u.Index < previous {
			o.t.Fatalf("%s: got %+v at index %d (previous %d), want %+v in index order", o.name, u.Answer, u.Index, previous, want)
		}
		previous = u.Index
	}
	o.t.Logf("%s: %d updates for %d writes; %d unconfirmed", o.name, len(o.seen), len(marks)-1, o.unconfirmed)
}
