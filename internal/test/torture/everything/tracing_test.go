package everything

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
)

// startCollector starts an OTLP receiver, to which upgraded nodes export a tenth of their traces.
func (r *run) startCollector() {
	r.missingSpans = []string{"publish", "commit", "apply", "effect dispatch"}
	collector := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, request *http.Request) {
		body, _ := io.ReadAll(request.Body) // the node may have been killed
		r.mu.Lock()
		defer r.mu.Unlock()
		// Protocol Buffers store strings verbatim.
		r.missingSpans = slices.DeleteFunc(r.missingSpans, func(name string) bool { return bytes.Contains(body, []byte(name)) })
	}))
	r.t.Cleanup(collector.Close)
	r.t.Setenv("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", collector.URL+"/v1/traces")
	r.t.Setenv("OTEL_TRACES_SAMPLER", "parentbased_traceidratio")
	r.t.Setenv("OTEL_TRACES_SAMPLER_ARG", "0.1")
	r.t.Setenv("OTEL_BSP_SCHEDULE_DELAY", "500") // milliseconds; few processes live as long as the default
}

// awaitSpans waits until the collector has received each kind of span. The writers must still run.
func (r *run) awaitSpans() {
	r.await("the collector has spans of writes and effects", func() bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		return len(r.missingSpans) == 0
	})
}
