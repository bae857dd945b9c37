package socket

import (
	"bufio"
	"io"
	"log/slog"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/connectraft/connect/internal/test/memnet"
)

// The server must keep idle connections open, because a load balancer reuses them after up to ten minutes.
func TestIdleTimeoutExceedsLoadBalancerTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var network memnet.Network
		l, err := network.Listen(network.Address())
		if err != nil {
			t.Fatal(err)
		}
		h := NewHTTPServer("http", l, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}),
			slog.New(slog.DiscardHandler), 1, HTTPReadTimeout, time.Minute)
		h.Start()
		defer h.Close()
		conn, err := network.Dial(t.Context(), l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		responses := bufio.NewReader(conn)
		for _, idle := range []time.Duration{0, 10 * time.Minute} {
			time.Sleep(idle)
			if _, err := io.WriteString(conn, "GET / HTTP/1.1\r\nHost: node\r\n\r\n"); err != nil {
				t.Fatalf("after %v: %v", idle, err)
			}
			response, err := http.ReadResponse(responses, nil)
			if err != nil {
				t.Fatalf("after %v: %v", idle, err)
			}
			_ = response.Body.Close()
		}
	})
}
