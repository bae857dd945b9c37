package server_test

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/server/internal/request/socket"
	"github.com/connectraft/connect/statemachine"
)

// These tests run in virtual time.

const pauseRequest = "POST /pause HTTP/1.1\r\nHost: node\r\nContent-Length: 2\r\n\r\n{}"

// openPausing opens a server whose only command calls pause.
func openPausing(t *testing.T, pause func()) *server.Server {
	write := statemachine.Write("pause", func(*int, statemachine.Meta, struct{}) (int, error) {
		pause()
		return 0, nil
	})
	return openTyped(t, server.Typed(func() *int { return new(int) }, write), server.Options{})
}

// expectHTTP reads the response to a POST. It checks the status, a part of the body, and whether the response ends the connection.
func (c *rawClient) expectHTTP(status int, text string, isLast bool) {
	c.t.Helper()
	response, body, err := c.readHTTP("POST")
	if err != nil {
		c.t.Fatal(err)
	}
	if response.StatusCode != status || !strings.Contains(body, text) || response.Close != isLast {
		c.t.Fatalf("got %d %q with Close = %v, want %d %q with %v", response.StatusCode, body, response.Close, status, text, isLast)
	}
}

func TestShutdownServesHTTPRequestsInTransit(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		s := openPausing(t, func() {})
		fresh, used := dialAt(t, s.HTTPAddr().String()), dialAt(t, s.HTTPAddr().String())
		used.send(pauseRequest)
		used.expectHTTP(http.StatusOK, "0", false)

		closed := stop(t, s)
		time.Sleep(socket.DrainTimeout / 2)
		for _, c := range []*rawClient{fresh, used} {
			c.send(pauseRequest)
			c.expectHTTP(http.StatusOK, "0", true)
			c.expectEnd()
		}
		if _, err := nettest.Dial(t, s.HTTPAddr().String()); err == nil {
			t.Error("the stopping node accepted a connection")
		}
		<-closed
	})
}

// The response is sent so late that the client's next request would arrive after the node has closed the connection.
func TestShutdownEndsTheConnectionOfAnEarlierHTTPRequest(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		started := make(chan struct{})
		s := openPausing(t, func() {
			close(started)
			time.Sleep(socket.DrainTimeout * 9 / 10)
		})
		c := dialAt(t, s.HTTPAddr().String())
		c.send(pauseRequest)
		<-started

		start, closed := time.Now(), stop(t, s)
		c.expectHTTP(http.StatusOK, "0", true)
		<-closed
		if took := time.Since(start); took > time.Second {
			t.Errorf("the shutdown took %v, want at most 1s", took)
		}
	})
}

// A DNS name or a TCP load balancer leads to the first node that accepts a connection.
func TestWatchEndedByShutdownIsReopenedOnAnotherNode(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"stream", "long poll"} {
		nettest.Virtual(t, func(t *testing.T) {
			_, first := openBoard(t, nil)
			_, second := openBoard(t, nil)
			pool := &http.Transport{MaxConnsPerHost: 1, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
				if conn, err := nettest.Network(t).Dial(ctx, first.HTTPAddr().String()); err == nil {
					return conn, nil
				}
				return nettest.Network(t).Dial(ctx, second.HTTPAddr().String())
			}}
			defer pool.CloseIdleConnections()
			u := webUser{t: t, client: &http.Client{Transport: pool}, url: "http://nodes"}

			var closed <-chan struct{}
			if kind == "stream" {
				stream := u.get(acceptEvents)
				stream.expectResult(blankJSON)
				closed = stop(t, first)
				stream.expectEnd("CLOSED")
			} else {
				id := u.get().expect(http.StatusConflict, "BLANK").id()
				poll := u.start("GET", "/note?key=a", "", "Connect-After: "+id, "Connect-Wait: 10m")
				settle()
				closed = stop(t, first)
				poll().expect(http.StatusServiceUnavailable, "CLOSED")
			}

			u.get(acceptEvents).expectResult(blankJSON)
			<-closed
		})
	}
}

// The writer that handlers get for the sake of a shutdown must not make the server wait for the rest of an oversized body.
func TestOversizedHTTPBodyIsRejectedBeforeItsEnd(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		_, s := openBoard(t, func(c *config.Config) { c.Limits.Command = 1 << 10 })
		web, admin := s.HTTPAddr().String(), s.AdminAddr().String()
		spaces := strings.Repeat(" ", 65<<10)

		for _, test := range []struct {
			route      httpRoute
			body, want string
		}{
			{httpRoute{web, "/note", "Content-Encoding: identity"}, spaces[:2<<10], "TOOLARGE"},
			{httpRoute{web, "/note", "Content-Encoding: gzip"}, gzipped(spaces), "TOOLARGE"},
			{httpRoute{admin, "/v1/snapshots", "Content-Type: application/json"}, spaces, "invalid"},
		} {
			start := time.Now()
			c := test.route.send(t, "POST", fmt.Sprintf("Content-Length: %d\r\n\r\n%s", len(test.body)+1, test.body))
			c.expectHTTP(http.StatusBadRequest, test.want, true)
			if took := time.Since(start); took >= socket.HTTPReadTimeout {
				t.Errorf("%v: the response took %v", test.route, took)
			}
			_ = c.conn.Close()
		}
	})
}
