package server_test

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/nettest"
)

// A node queries the other members for advice only while it is unavailable, and at a rate that is independent of the probes.
func TestReadinessProbesDoNotQueryMembers(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		servers, configs := openThree(t, counterService)
		closeServer(t, servers[2])
		settle()
		var queries atomic.Int64
		hung := &http.Server{Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			queries.Add(1)
			<-r.Context().Done()
		})}
		listener := nettest.ListenAt(t, configs[2].Self().Admin)
		go func() { _ = hung.Serve(listener) }()
		defer hung.Close()
		probe := func() (body string) { // a hundred times in ten seconds
			for range 100 {
				start := time.Now()
				if _, body = get(t, configs[0], "/readyz"); time.Since(start) >= 500*time.Millisecond {
					t.Fatalf("probe took %v, want less than 500ms", time.Since(start))
				}
				time.Sleep(100 * time.Millisecond)
			}
			return body
		}
		if body := probe(); body != "ok\n" || queries.Load() != 0 {
			t.Errorf("ready nodes: %d queries, /readyz = %q; want 0 and ok", queries.Load(), body)
		}
		closeServer(t, servers[1])
		if body := probe(); !strings.Contains(body, "[no-majority]") || queries.Load() > 6 {
			t.Errorf("last node: %d queries, /readyz = %q; want at most 6 and no-majority", queries.Load(), body)
		}
	})
}
