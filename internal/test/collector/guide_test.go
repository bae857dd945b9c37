// Package collector tests tracing against the OTLP receiver of the OpenTelemetry Collector. It is a separate module, so that Connect
// does not depend on the Collector.
package collector

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.opentelemetry.io/collector/component/componenttest"
	"go.opentelemetry.io/collector/confmap"
	"go.opentelemetry.io/collector/consumer/consumertest"
	"go.opentelemetry.io/collector/pdata/pcommon"
	"go.opentelemetry.io/collector/pdata/ptrace"
	"go.opentelemetry.io/collector/receiver/otlpreceiver"
	"go.opentelemetry.io/collector/receiver/receivertest"

	"github.com/connectraft/connect/internal/test/guidetest"
	"github.com/connectraft/connect/internal/test/harness"
	"github.com/connectraft/connect/internal/test/porttest"
	"github.com/connectraft/connect/internal/test/waittest"
)

const guideTraceID = "0123456789abcdef0123456789abcdef"

func TestGuide(t *testing.T) {
	dir, endpoint := t.TempDir(), porttest.Address(t)
	sink := startReceiver(t, endpoint)
	guidetest.Run(t, "../../..", `go build -o "$DIR" ./cmd/connect ./example/bank/traced`, "DIR="+dir)
	var members []harness.Member
	for id := range uint64(3) {
		a := porttest.Addresses(t, 4)
		members = append(members, harness.Member{ID: id + 1, Peer: a[0], Client: a[1], Admin: a[2], HTTP: a[3]})
	}
	// The long election timeout prevents unplanned elections, which would drop the link to the effect.
	check(t, harness.WriteConfig(filepath.Join(dir, "cluster.toml"), "guide", members, "[raft]\ntick = \"500ms\"\n"))
	blocks := guidetest.Blocks(t, "../../../docs/monitoring.md#Tracing", "sh", "localhost:4318", endpoint, "127.0.0.1:7301", members[0].HTTP,
		"go run ./cmd/connect", "./connect", "--http example/bank/traced", "./traced")

	command, log := exec.Command("bash", "-c", "exec "+blocks[0]), filepath.Join(dir, "log")
	command.Dir = dir
	command.Env = slices.DeleteFunc(os.Environ(), func(pair string) bool { return strings.HasPrefix(pair, "OTEL_") })
	dev, err := harness.Start(command, log, nil)
	check(t, err)
	defer func() {
		check(t, dev.Signal(os.Interrupt))
		dev.Wait()
	}()
	check(t, waittest.Until(func() string { return harness.Tail(log, 20) }, func() bool {
		response, err := http.Get("http://" + members[0].Admin + "/readyz")
		return err == nil && response.Body.Close() == nil && response.StatusCode == http.StatusOK
	}))

	output := guidetest.Run(t, dir, blocks[1])
	want := []string{"send/", "send/apply/", "send/apply/effect deliver/", "send/apply/effect deliver/credit/",
		"send/apply/effect deliver/credit/apply/", "send/apply/effect deliver/credit/commit/", "send/commit/"}
	check(t, waittest.Until(func() string { return fmt.Sprint(output, paths(sink)) }, func() bool { return slices.Equal(paths(sink), want) }))
}

func startReceiver(t *testing.T, address string) *consumertest.TracesSink {
	factory, sink := otlpreceiver.NewFactory(), new(consumertest.TracesSink)
	config := factory.CreateDefaultConfig()
	check(t, confmap.NewFromStringMap(map[string]any{"protocols::http::endpoint": address}).Unmarshal(config))
	receiver, err := factory.CreateTraces(t.Context(), receivertest.NewNopSettings(factory.Type()), config, sink)
	check(t, err)
	check(t, receiver.Start(t.Context(), componenttest.NewNopHost()))
	t.Cleanup(func() { check(t, receiver.Shutdown(context.Background())) })
	return sink
}

// paths returns the path from the root to each span of the guide's trace. It omits forwarding, because any node may be the leader.
func paths(sink *consumertest.TracesSink) (all []string) {
	spans := map[pcommon.SpanID]ptrace.Span{}
	for _, batch := range sink.AllTraces() {
		for _, resource := range batch.ResourceSpans().All() {
			service := resource.Resource().Attributes().AsRaw()["service.name"]
			for _, span := range resource.ScopeSpans().At(0).Spans().All() {
				if service == "bank" && span.TraceID().String() == guideTraceID {
					spans[span.SpanID()] = span
				}
			}
		}
	}
	for id := range spans {
		path := ""
		for span, ok := spans[id]; ok; span, ok = spans[span.ParentSpanID()] {
			path = span.Name() + "/" + path
		}
		all = append(all, strings.ReplaceAll(path, "forward/", ""))
	}
	slices.Sort(all)
	return slices.Compact(all)
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
