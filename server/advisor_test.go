package server_test

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/nettest"
)

// A node asks the members for its next step only while it does not serve, and then at its own pace.
func TestProbesAskNoMember(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		servers, configs := openThree(t, counterService)
		closeServer(t, servers[2])
		settle()
		var asked atomic.Int64
		hung := &http.Server{Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			asked.Add(1)
			<-r.Context().Done()
		})}
		listener := nettest.ListenAt(t, configs[2].Self().Admin)
		go func() { _ = hung.Serve(listener) }()
		defer hung.Close()
		probe := func() (body string) { // a hundred times in ten seconds
			for range 100 {
				begun := time.Now()
				if _, body = get(t, configs[0], "/readyz"); time.Since(begun) >= 500*time.Millisecond {
					t.Fatalf("a probe took %v", time.Since(begun))
				}
				time.Sleep(100 * time.Millisecond)
			}
			return body
		}
		if body := probe(); body != "ok\n" || asked.Load() != 0 {
			t.Errorf("the nodes that serve have asked %d times, and /readyz says %q", asked.Load(), body)
		}
		closeServer(t, servers[1])
		if body := probe(); !strings.Contains(body, "[no-majority]") || asked.Load() > 6 {
			t.Errorf("the last node has asked %d times, and /readyz says %q", asked.Load(), body)
		}
	})
}
