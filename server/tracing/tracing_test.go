package tracing_test

import (
	"compress/gzip"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"encoding/pem"
	"fmt"
	"io"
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

	"go.opentelemetry.io/otel/trace/noop"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"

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
	address, missing := collector.Listener.Addr().String(), filepath.Join(t.TempDir(), "missing")
	for _, pair := range []string{"TRACES_EXPORTER=zipkin", "EXPORTER_OTLP_PROTOCOL=grpc", "EXPORTER_OTLP_TRACES_PROTOCOL=http/json",
		"TRACES_SAMPLER=xray", "TRACES_SAMPLER_ARG=1%", "TRACES_SAMPLER_ARG=NaN", "TRACES_SAMPLER_ARG=10", "PROPAGATORS=b3",
		"EXPORTER_OTLP_ENDPOINT=" + address, "EXPORTER_OTLP_TRACES_ENDPOINT=http://ann:secret@" + address,
		"EXPORTER_OTLP_HEADERS=secret", "EXPORTER_OTLP_TIMEOUT=5s", "EXPORTER_OTLP_COMPRESSION=zstd",
		"EXPORTER_OTLP_CERTIFICATE=" + missing, "EXPORTER_OTLP_CLIENT_KEY=" + missing} {
		setEnv(t, collector.URL, "TRACES_SAMPLER=traceidratio", pair)
		name, _, _ := strings.Cut(pair, "=")
		if _, _, err := tracing.Start(t.Context()); err == nil || !strings.Contains(err.Error(), name) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: error %v", pair, err)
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
	var nodes []*proctest.Node
	for range 3 {
		a := porttest.Addresses(t, 4)
		nodes = append(nodes, &proctest.Node{Client: a[0], Peer: a[1], Admin: a[2], HTTP: a[3]})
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
		t.Fatalf("commit has the events %v", commit.Events)
	}
	times := []uint64{commit.StartTimeUnixNano, commit.Events[0].TimeUnixNano, commit.Events[1].TimeUnixNano, commit.EndTimeUnixNano,
		received.span(id, "apply").StartTimeUnixNano}
	if !slices.IsSorted(times) {
		t.Errorf("the stages are out of order: %v", times)
	}
}
