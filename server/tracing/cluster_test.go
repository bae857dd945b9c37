package tracing_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/servertest"
	"github.com/connectraft/connect/statemachine"
)

// cluster runs the mailer on a virtual clock, and records the spans of all nodes and clients.
type cluster struct {
	*servertest.Cluster
	*tracetest.SpanRecorder
	t      *testing.T
	tracer trace.Tracer
}

func startCluster(t *testing.T, nodes int, configure ...func(*config.Config)) *cluster {
	recorder := tracetest.NewSpanRecorder()
	provider := sdk.NewTracerProvider(sdk.WithSpanProcessor(recorder), sdk.WithSampler(sdk.ParentBased(sdk.AlwaysSample())))
	configure = append(configure, func(c *config.Config) { c.Members[c.Node.ID-1].HTTP = nettest.Address(t) })
	c := &cluster{servertest.Start(t, newMailer().WithTracing(provider), nodes, configure...), recorder, t, provider.Tracer("test")}
	settle()
	return c
}

// settle advances the virtual clock until effects and elections have finished.
func settle() { time.Sleep(5 * time.Second) }

func (c *cluster) leader() int { return int(c.Servers[0].Node().Group(1).Leader()) - 1 }

func (c *cluster) post(node int, header http.Header) (string, error) {
	return post(&http.Transport{DialContext: nettest.Dialer(c.t).DialContext}, c.Servers[node].HTTPAddr().String(), header)
}

// oneNode is a dialer that keeps a client from following leader hints.
type oneNode struct {
	client.Dialer
	address string
}

func (d oneNode) DialContext(ctx context.Context, network, _ string) (net.Conn, error) {
	return d.Dialer.DialContext(ctx, network, d.address)
}

// writers returns, for each API, a function that sends the same write to the node.
func (c *cluster) writers(node int) map[string]func(context.Context) (string, error) {
	remote, local := c.Client(oneNode{nettest.Dialer(c.t), c.Members[node].Client}), c.Servers[node]
	post := func(ctx context.Context, header http.Header) (string, error) {
		propagation.TraceContext{}.Inject(ctx, propagation.HeaderCarrier(header))
		return c.post(node, header)
	}
	return map[string]func(context.Context) (string, error){
		"client.Call":    func(ctx context.Context) (string, error) { return send.Call(ctx, remote, "ann") },
		"client.Start":   func(ctx context.Context) (string, error) { return send.Start(ctx, remote, "ann")(ctx) },
		"server.Call":    func(ctx context.Context) (string, error) { return send.Call(ctx, local, "ann") },
		"server.Start":   func(ctx context.Context) (string, error) { return send.Start(ctx, local, "ann")(ctx) },
		"server.Session": func(ctx context.Context) (string, error) { return send.Call(ctx, local.Session(), "ann") },
		"HTTP":           func(ctx context.Context) (string, error) { return post(ctx, http.Header{}) },
		"HTTP with a key": func(ctx context.Context) (string, error) {
			return post(ctx, http.Header{"Idempotency-Key": {trace.SpanContextFromContext(ctx).SpanID().String()}})
		},
	}
}

// newTrace starts a caller's root span, and returns its context and span context.
func (c *cluster) newTrace(isSampled bool) (context.Context, trace.SpanContext) {
	ctx, span := c.tracer.Start(context.Background(), "caller")
	if !isSampled {
		ctx = trace.ContextWithSpanContext(ctx, span.SpanContext().WithTraceFlags(0))
	}
	return ctx, span.SpanContext()
}

// tree describes the descendants of a span.
func (c *cluster) tree(parent trace.SpanContext) string {
	var children []string
	for _, s := range c.Ended() {
		if s.Parent().SpanID() == parent.SpanID() && s.SpanContext().TraceID() == parent.TraceID() {
			children = append(children, strings.TrimSuffix(s.Name()+"("+c.tree(s.SpanContext())+")", "()"))
		}
	}
	slices.Sort(children)
	return strings.Join(children, ", ")
}

// attempts returns the spans of the effect with the given key, one for each attempt.
func (c *cluster) attempts(key string) []sdk.ReadOnlySpan {
	c.t.Helper()
	found := slices.DeleteFunc(c.Ended(), func(s sdk.ReadOnlySpan) bool {
		return !slices.Contains(s.Attributes(), attribute.String("connect.effect.key", key))
	})
	if len(found) == 0 {
		c.t.Fatalf("effect %s has no span", key)
	}
	return found
}

const leaderSpans = "apply(effect deliver(sent)), commit"

// All writes are identical and concurrent, so they share log entries, and only their effects' keys distinguish them.
func TestTraceCoversAWriteAndItsEffect(t *testing.T) {
	for name, configure := range map[string]func(*config.Config){
		"memory": func(*config.Config) {},
		"disk":   func(c *config.Config) { c.State.Storage = "disk" },
		"shards": func(c *config.Config) { c.Shards.Count = 1 }, // one of the four nodes has no replica
	} {
		t.Run(name, func(t *testing.T) {
			nettest.Virtual(t, func(t *testing.T) {
				c := startCluster(t, 4, configure)
				var writes []*write
				var wg sync.WaitGroup
				for node := range c.Servers {
					for how, run := range c.writers(node) {
						for _, isSampled := range []bool{false, true, false, true} {
							ctx, caller := c.newTrace(isSampled)
							w := &write{node: node + 1, how: how, caller: caller, isSampled: isSampled}
							writes = append(writes, w)
							wg.Go(func() { w.key, w.err = run(ctx) })
						}
					}
				}
				wg.Wait()
				settle()
				for _, w := range writes {
					c.checkTrace(w)
				}
				c.checkFiles(writes)
			})
		})
	}
}

type write struct {
	node      int
	how, key  string
	caller    trace.SpanContext
	isSampled bool
	err       error
}

func (c *cluster) checkTrace(w *write) {
	check(c.t, w.err)
	effect, want := c.attempts(w.key)[0], leaderSpans
	if !slices.Contains(effect.Attributes(), attribute.Int("connect.node", w.node)) {
		want = "forward(" + want + ")"
	}
	want = "send(" + want + ")"
	if strings.HasPrefix(w.how, "client") {
		want = "send(" + want + ")"
	}
	var wantLinks, links []trace.TraceID
	if w.isSampled {
		wantLinks = append(wantLinks, w.caller.TraceID())
	} else {
		want = ""
	}
	for _, link := range effect.Links() {
		links = append(links, link.SpanContext.TraceID())
	}
	if got := c.tree(w.caller); got != want || !slices.Equal(links, wantLinks) {
		c.t.Errorf("%s on node %d: spans %q and links %v, want %q and %v", w.how, w.node, got, links, want, wantLinks)
	}
}

// checkFiles checks that no WAL, snapshot or state file contains a trace ID, even while a traced effect is pending.
func (c *cluster) checkFiles(writes []*write) {
	ctx, caller := c.newTrace(true)
	key, err := send.Call(ctx, c.Servers[0], "nobody")
	check(c.t, err)
	settle()
	for _, s := range c.Servers {
		for _, g := range s.Node().Groups() {
			_, err := g.Snapshot(ctx)
			check(c.t, err)
		}
	}
	var stored []byte
	for i, dir := range c.Dirs {
		c.Kill(i)
		check(c.t, filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() {
				return err
			}
			content, err := os.ReadFile(path)
			stored = append(stored, bytes.ReplaceAll(content, make([]byte, 4096), make([]byte, 32))...) // most of a WAL is zeros
			return err
		}))
	}
	if !bytes.Contains(stored, []byte(key)) || !bytes.Contains(stored, []byte(writes[0].key)) {
		c.t.Fatal("effect keys not found in the data directories, so the trace ID check would be vacuous")
	}
	for _, w := range append(writes, &write{caller: caller}) {
		if id := w.caller.TraceID(); bytes.Contains(stored, id[:]) || bytes.Contains(stored, []byte(id.String())) {
			c.t.Errorf("a data directory contains trace ID %s", id)
		}
	}
}

func TestEffectLinksAreDroppedOnLeaderChange(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		c := startCluster(t, 3)
		ctx, caller := c.newTrace(true)
		key, err := send.Call(ctx, c.Servers[0], "nobody")
		check(t, err)
		settle()
		retry := c.attempts(key)[1]
		if s := retry.Status(); retry.Parent().TraceID() != caller.TraceID() || s.Code != codes.Error || strings.Contains(s.Description, "secret") {
			t.Errorf("retry span: parent = %v, status = %v; want the caller's trace and an error without the secret", retry.Parent(), s)
		}
		first := c.leader()
		for _, next := range []int{(first + 1) % 3, first} {
			check(t, c.Servers[next].Node().Group(1).TransferLeadership(ctx, uint64(next+1)))
			c.Reset()
			settle()
			if attempt := c.attempts(key)[0]; attempt.Parent().IsValid() || len(attempt.Links()) > 0 {
				t.Errorf("node %d has a link after its election", next+1)
			}
		}
	})
}

func TestTraceContinuesOnTheNextLeader(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		c := startCluster(t, 3, func(c *config.Config) { c.Raft.DisableFastFailover = true })
		leader := c.leader()
		c.Kill(leader)
		time.Sleep(100 * time.Millisecond) // the followers notice the closed connections, but do not campaign yet
		var wg sync.WaitGroup
		for _, s := range slices.Delete(slices.Clone(c.Servers), leader, leader+1) {
			wg.Go(func() {
				ctx, caller := c.newTrace(true)
				ctx, cancel := context.WithTimeout(ctx, time.Minute)
				defer cancel()
				_, err := send.Call(ctx, s, "ann")
				settle()
				if got := c.tree(caller); err != nil || !strings.Contains(got, leaderSpans) {
					t.Errorf("spans = %q, error %v; want the leader's spans and no error", got, err)
				}
			})
		}
		wg.Wait()
	})
}

func TestLeaderWithoutTracing(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		c := startCluster(t, 3)
		c.Kill(0)
		c.RestartWith(0, newMailer())
		settle()
		check(t, c.Servers[0].Node().Group(1).TransferLeadership(t.Context(), 1))
		settle()
		for node, want := range []string{"send", "send(send(forward))"} {
			ctx, caller := c.newTrace(true)
			_, err := c.writers(node)["client.Call"](ctx)
			if got := c.tree(caller); err != nil || got != want {
				t.Errorf("node %d: spans %q, error %v, want %q", node+1, got, err, want)
			}
		}
	})
}

func TestContextAppliesToOneRequest(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		c := startCluster(t, 1)
		write := c.writers(0)["client.Call"]
		unsampled, _ := c.newTrace(false)
		_, err1 := write(unsampled)
		key, err2 := write(context.Background())
		check(t, errors.Join(err1, err2))
		settle()
		if !c.attempts(key)[0].Parent().IsValid() {
			t.Error("the server has not started a trace for a request without one")
		}
	})
}

func TestFailedSpansOmitArguments(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		c := startCluster(t, 1)
		ctx, caller := c.newTrace(true)
		remote := c.Client(nettest.Dialer(t))
		_, _ = crash.Call(ctx, remote, crashArgs{"secret"}) // only the node's error has the panic's text
		type unvalidated crashArgs                          // as in an older client
		older := statemachine.Read("crash", func(*mailer, unvalidated) (int, error) { return 0, nil })
		_, err := older.Call(ctx, remote, unvalidated{"invalid secret"})
		settle()
		if got := c.tree(caller); got != "crash, crash(crash)" || !strings.Contains(fmt.Sprint(err), "secret") {
			t.Fatalf("spans %q, error %v", got, err)
		}
		for _, s := range c.Ended() {
			if text := fmt.Sprint(s.Status(), s.Attributes(), s.Events()); s.Status().Code != codes.Error || strings.Contains(text, "secret") {
				t.Errorf("%v span = %s, want an error status and no arguments", s.SpanKind(), text)
			}
		}
	})
}

func TestUntrustedHeaders(t *testing.T) {
	const id = "0123456789abcdef0123456789abcdef"
	const parent = "00-" + id + "-0123456789abcdef-01"
	nettest.Virtual(t, func(t *testing.T) {
		c := startCluster(t, 3)
		for i, test := range []struct {
			parent, state, wantState string
			continues                bool
		}{
			{parent, "a=1,b=2", "a=1,b=2", true},
			{parent, "not a state", "", true},
			{parent, fmt.Sprintf("a=%0200d,b=%0200d,c=%0200d", 1, 2, 3), "", true},
			{parent[:40], "a=1", "", false},
			{strings.Repeat(parent, 50), "", "", false},
		} {
			for node := range c.Servers {
				key, err := c.post(node, http.Header{"Traceparent": {test.parent}, "Tracestate": {test.state}})
				check(t, err)
				settle()
				got := c.attempts(key)[0].SpanContext()
				if (got.TraceID().String() == id) != test.continues || got.TraceState().String() != test.wantState {
					t.Errorf("case %d: trace %s, state %q", i, got.TraceID(), got.TraceState())
				}
			}
		}
	})
}

func TestCloseFlushesSpans(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		exporter := tracetest.NewInMemoryExporter()
		provider := sdk.NewTracerProvider(sdk.WithBatcher(exporter, sdk.WithBatchTimeout(time.Hour)), sdk.WithSampler(sdk.AlwaysSample()))
		defer func() { check(t, provider.Shutdown(t.Context())) }()
		s := servertest.Start(t, newMailer().WithTracing(provider), 1).Servers[0]
		_, err := sent.Call(t.Context(), s, "ann")
		check(t, errors.Join(err, s.Close()))
		if n := len(exporter.GetSpans()); n != 1 {
			t.Errorf("%d spans were exported, want 1", n)
		}
	})
}
