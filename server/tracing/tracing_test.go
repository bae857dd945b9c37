package tracing_test

import (
	"compress/gzip"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/trace/noop"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"

	"github.com/connectraft/connect/internal/system/spans"
	"github.com/connectraft/connect/internal/test/harness"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/porttest"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/server/tracing"
)

// setEnv replaces all OTEL_ variables. The pairs have names without that prefix.
func setEnv(t testing.TB, endpoint string, pairs ...string) {
	for _, pair := range os.Environ() {
		if name, _, _ := strings.Cut(pair, "="); strings.HasPrefix(name, "OTEL_") {
			t.Setenv(name, "")
		}
	}
	t.Setenv("OTEL_EXPORTER_OTLP_ENDPOINT", endpoint)
	for _, pair := range pairs {
		name, value, _ := strings.Cut(pair, "=")
		t.Setenv("OTEL_"+name, value)
	}
}

// receiver stores exported spans by trace ID and name.
type receiver struct{ spans sync.Map }

func (c *receiver) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var data tracepb.TracesData
	body, err := io.ReadAll(r.Body)
	if err != nil || r.URL.Path != "/v1/traces" || proto.Unmarshal(body, &data) != nil {
		w.WriteHeader(http.StatusBadRequest)
	}
	for _, resource := range data.ResourceSpans {
		for _, scope := range resource.ScopeSpans {
			for _, s := range scope.Spans {
				c.spans.Store(hex.EncodeToString(s.TraceId)+s.Name, s)
			}
		}
	}
}

func (c *receiver) span(id, name string) *tracepb.Span {
	found, _ := c.spans.Load(id + name)
	s, _ := found.(*tracepb.Span)
	return s
}

func TestVariables(t *testing.T) {
	collector := httptest.NewServer(new(receiver))
	defer collector.Close()
	for _, pair := range []string{"SDK_DISABLED=TRUE", "TRACES_EXPORTER=none", "EXPORTER_OTLP_ENDPOINT="} {
		setEnv(t, collector.URL, pair)
		provider, shutdown, err := tracing.Start(t.Context())
		check(t, err)
		check(t, shutdown(t.Context()))
		if provider != noop.NewTracerProvider() {
			t.Errorf("%s: tracing is on", pair)
		}
	}
}

// startWith calls Start with the given variables, and returns the log and whether tracing is on. It records no span.
func startWith(t *testing.T, pairs ...string) (log string, isOn bool) {
	collector := httptest.NewServer(new(receiver))
	defer collector.Close()
	setEnv(t, collector.URL, pairs...)
	var output strings.Builder
	spans.Logger.Store(slog.New(slog.NewTextHandler(&output, nil)))
	defer spans.Logger.Store(nil)
	t.Cleanup(func() { spans.IgnoreTraceparent.Store(false) })
	provider, shutdown, err := tracing.Start(t.Context())
	check(t, err)
	check(t, shutdown(t.Context()))
	return output.String(), provider != noop.NewTracerProvider()
}

func TestUnsupportedSettingsWarn(t *testing.T) {
	address, missing := porttest.Addresses(t, 1)[0], filepath.Join(t.TempDir(), "missing")
	for wantOn, pairs := range map[bool][]string{
		true: {"TRACES_EXPORTER=zipkin", "TRACES_EXPORTER=console,otlp", "EXPORTER_OTLP_PROTOCOL=grpc", "PROPAGATORS=b3", "SDK_DISABLED=1",
			"EXPORTER_OTLP_TRACES_PROTOCOL=http/json", "EXPORTER_OTLP_HEADERS=secret", "EXPORTER_OTLP_HEADERS=Key: secret=",
			"EXPORTER_OTLP_TIMEOUT=5s", "EXPORTER_OTLP_COMPRESSION=zstd", "BSP_MAX_QUEUE_SIZE=-1", "BSP_MAX_QUEUE_SIZE=2147483647",
			"BSP_MAX_EXPORT_BATCH_SIZE=-1", "BSP_SCHEDULE_DELAY=-1", "SPAN_LINK_COUNT_LIMIT=many", "CONFIG_FILE=" + missing},
		false: {"EXPORTER_OTLP_ENDPOINT=" + address, "EXPORTER_OTLP_TRACES_ENDPOINT=http://ann:secret@" + address,
			"EXPORTER_OTLP_CERTIFICATE=" + missing, "EXPORTER_OTLP_CLIENT_KEY=" + missing},
	} {
		for _, pair := range pairs {
			name, _, _ := strings.Cut(pair, "=")
			if log, isOn := startWith(t, pair); isOn != wantOn || !strings.Contains(log, name) || strings.Contains(log, "secret") {
				t.Errorf("%s: tracing on: %v, log %q", pair, isOn, log)
			}
		}
	}
	for pair, want := range map[string]string{"TRACES_SAMPLER=xray": "xray", "TRACES_SAMPLER_ARG=1%": "1%", "TRACES_SAMPLER_ARG=10": "ratio",
		"TRACES_SAMPLER_ARG=NaN": "NaN"} {
		if log, isOn := startWith(t, "TRACES_SAMPLER=traceidratio", pair); !isOn || !strings.Contains(log, want) {
			t.Errorf("%s: tracing on: %v, log %q", pair, isOn, log)
		}
	}
}

func TestPropagators(t *testing.T) {
	for list, want := range map[string]string{"none": "[]", "baggage": "[baggage]", "b3": "[baggage traceparent tracestate]",
		"b3, TraceContext,tracecontext": "[traceparent tracestate]"} {
		startWith(t, "SDK_DISABLED=true", "PROPAGATORS="+list)
		if got := fmt.Sprint(slices.Sorted(slices.Values(otel.GetTextMapPropagator().Fields()))); got != want {
			t.Errorf("%s: got the headers %s, want %s", list, got, want)
		}
	}
	startWith(t, "PROPAGATORS=none")
	nettest.Virtual(t, func(t *testing.T) {
		c := startCluster(t, 1)
		ctx, caller := c.newTrace(true)
		_, err := c.writers(0)["HTTP"](ctx)
		if got := c.tree(caller); err != nil || got != "" {
			t.Errorf("without a propagator: spans %q, error %v", got, err)
		}
	})
}

func TestTracingWarningsAreLoggedAsJSON(t *testing.T) {
	collector := httptest.NewServer(http.NotFoundHandler())
	defer collector.Close()
	setEnv(t, collector.URL, "BSP_SCHEDULE_DELAY=10", "TRACES_SAMPLER=xray", "PROPAGATORS=ottrace", "RESOURCE_ATTRIBUTES=valueless")
	c := newProcesses(t, "[output]\nformat = \"json\"\n")
	c.StartAll()
	var log string
	c.Await("the node logs the collector's response", func() bool {
		_, _ = post(http.DefaultTransport, c.Nodes[0].HTTP, http.Header{})
		log = logOf(t, c.Nodes[0].Log)
		return strings.Contains(log, "page not found") && strings.HasSuffix(log, "\n")
	})
	for line := range strings.Lines(log) {
		if !json.Valid([]byte(line)) {
			t.Errorf("not JSON: %s", line)
		}
	}
	for _, want := range []string{"xray", "ottrace", "resource"} {
		if !strings.Contains(log, want) {
			t.Errorf("no warning about %s", want)
		}
	}
}

func TestExportWithTLSHeadersCompressionAndRetry(t *testing.T) {
	var received receiver
	var requests atomic.Int32
	collector := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := gzip.NewReader(r.Body)
		switch {
		case err != nil || r.Header.Get("Authorization") != "Basic a+b=":
			t.Errorf("headers %v, error %v", r.Header, err)
		case requests.Add(1) == 1:
			w.WriteHeader(http.StatusServiceUnavailable)
		default:
			r.Body = body
			received.ServeHTTP(w, r)
		}
	}))
	collector.TLS = &tls.Config{ClientAuth: tls.RequireAnyClientCert}
	collector.StartTLS()
	defer collector.Close()
	key, err := x509.MarshalPKCS8PrivateKey(collector.TLS.Certificates[0].PrivateKey)
	check(t, err)
	file := filepath.Join(t.TempDir(), "All.pem")
	check(t, os.WriteFile(file, append(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: collector.Certificate().Raw}),
		pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...), 0o600))
	setEnv(t, collector.URL+"/other", "EXPORTER_OTLP_TRACES_ENDPOINT="+collector.URL+"/v1/traces", "EXPORTER_OTLP_COMPRESSION=gzip",
		"EXPORTER_OTLP_HEADERS=a=1, authorization=Basic%20a+b=", "EXPORTER_OTLP_TIMEOUT=60000", "EXPORTER_OTLP_CERTIFICATE="+file,
		"EXPORTER_OTLP_CLIENT_CERTIFICATE="+file, "EXPORTER_OTLP_CLIENT_KEY="+file)

	provider, shutdown, err := tracing.Start(t.Context())
	check(t, err)
	_, span := provider.Tracer("test").Start(t.Context(), "work")
	span.End()
	check(t, shutdown(t.Context()))
	if received.span(span.SpanContext().TraceID().String(), "work") == nil {
		t.Error("the span was not exported")
	}
}

// newProcesses configures three nodes with HTTP ports.
func newProcesses(t *testing.T, config string) *proctest.Cluster {
	var nodes []harness.Member
	for range 3 {
		a := porttest.Addresses(t, 4)
		nodes = append(nodes, harness.Member{Client: a[0], Peer: a[1], Admin: a[2], HTTP: a[3]})
	}
	return proctest.NewWith(t, proctest.Self(t), "test", nodes, "[log]\nsegment = \"2MiB\"\n"+config)
}

func logOf(t *testing.T, path string) string {
	text, err := os.ReadFile(path)
	check(t, err)
	return string(text)
}

func TestProcessesLogAndExportAForwardedWrite(t *testing.T) {
	var received receiver
	collector := httptest.NewServer(&received)
	defer collector.Close()
	setEnv(t, collector.URL, "BSP_SCHEDULE_DELAY=10")
	c := newProcesses(t, "[output]\nslow_write = \"1ns\"\n")
	c.StartAll()
	c.Ready()

	// An election or the rate limit can keep a write out of a log, so write until one is in two logs.
	var ids []string
	var id string
	var last time.Time
	c.Await("a follower and the leader log a trace ID, and export its spans", func() bool {
		logs := logOf(t, c.Nodes[0].Log) + logOf(t, c.Nodes[1].Log) + logOf(t, c.Nodes[2].Log)
		for _, id = range ids {
			isExported := received.span(id, "forward") != nil && received.span(id, "apply") != nil
			if isExported && strings.Contains(logs, "trace_id="+id+" group=1 index=") && strings.Contains(logs, id+" group=1 leader=") {
				return true
			}
		}
		if time.Since(last) > 2*time.Second {
			ids = append(ids, fmt.Sprintf("%032x", len(ids)+1))
			follower := c.Nodes[c.AwaitLeader().ID%3]
			_, _ = post(http.DefaultTransport, follower.HTTP, http.Header{"Traceparent": {"00-" + ids[len(ids)-1] + "-0123456789abcdef-01"}})
			last = time.Now()
		}
		return false
	})
	commit := received.span(id, "commit")
	if len(commit.Events) != 2 {
		t.Fatalf("commit span events = %v, want 2 events", commit.Events)
	}
	times := []uint64{commit.StartTimeUnixNano, commit.Events[0].TimeUnixNano, commit.Events[1].TimeUnixNano, commit.EndTimeUnixNano,
		received.span(id, "apply").StartTimeUnixNano}
	if !slices.IsSorted(times) {
		t.Errorf("the stages are out of order: %v", times)
	}
}
