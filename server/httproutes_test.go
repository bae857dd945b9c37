package server_test

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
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

// httpRoute is a request target on one of the two HTTP ports, with the header that selects its kind of response.
type httpRoute struct{ address, target, header string }

// send sends a request on a new connection. rest has further headers, the empty line and the body.
func (r httpRoute) send(t *testing.T, method, rest string) *rawClient {
	c := dialAt(t, r.address)
	c.send(fmt.Sprintf("%s %s HTTP/1.1\r\nHost: node\r\n%s\r\n%s", method, r.target, r.header, rest))
	return c
}

// readHTTP reads a complete response to a request with the given method.
func (c *rawClient) readHTTP(method string) (*http.Response, string, error) {
	response, err := http.ReadResponse(c.in, &http.Request{Method: method})
	if err != nil {
		return nil, "", err
	}
	body, err := io.ReadAll(response.Body)
	return response, string(body), err
}

// adminPaths returns the paths in the admin port's source, so that the tests also cover the routes that are added later.
func adminPaths(t *testing.T) (paths []string) {
	literal, wildcard := regexp.MustCompile(`"(?:[A-Z]+ )?(/[a-z0-9/{}$]+)"`), regexp.MustCompile(`\{\w+\}`)
	files, _ := filepath.Glob("internal/port/adminport/*.go") // the pattern is valid
	for _, file := range append(files, "internal/port/adminport/profiles/profiles.go") {
		source, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, match := range literal.FindAllStringSubmatch(string(source), -1) {
			paths = append(paths, wildcard.ReplaceAllString(strings.TrimSuffix(match[1], "{$}"), "7"))
		}
	}

	if !slices.Contains(paths, "/v1/events") {
		t.Fatalf("the admin port's routes were not found: got %q", paths)
	}
	return slices.Compact(slices.Sorted(slices.Values(paths)))
}

// openAllRoutes opens a server, and returns the routes of both ports.
func openAllRoutes(t *testing.T) (routes []httpRoute) {
	cfg := anyPort(t)
	cfg.Raft.Tick, cfg.Limits.RequestTimeout = config.Default().Raft.Tick, config.Default().Limits.RequestTimeout
	count := statemachine.Read("count", func(s *newsroom, _ struct{}) (int, error) { return s.Banned.Len(), nil })
	s := openWith(t, cfg, newsService(count), server.Options{})

	for _, target := range append(adminPaths(t), "/debug/pprof/goroutine", "*") {
		routes = append(routes, httpRoute{s.AdminAddr().String(), target, "Content-Type: application/json"})
	}
	for _, target := range []string{"/post", "/count", "/news", "/openapi.json", "/unknown", "*"} {
		for _, header := range []string{"Accept: */*", acceptEvents, "Connect-Wait: 1s"} {
			routes = append(routes, httpRoute{s.HTTPAddr().String(), target, header})
		}
	}
	return routes
}

func TestEveryRouteLimitsTheWaitForABody(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		// A CPU profile or a trace would stop the virtual clock. Their handlers do not read the body.
		routes := slices.DeleteFunc(openAllRoutes(t), func(r httpRoute) bool {
			return r.target == "/debug/pprof/profile" || r.target == "/debug/pprof/trace"
		})
		for _, method := range []string{"GET", "HEAD", "POST", "DELETE", "OPTIONS"} {
			for _, unfinished := range []string{
				"Content-Length: 20\r\n\r\n{}",
				"Transfer-Encoding: chunked\r\n\r\n",
				"Expect: unknown\r\nContent-Length: 20\r\n\r\n",
			} {
				start, clients := time.Now(), []*rawClient{}
				for _, route := range routes {
					clients = append(clients, route.send(t, method, unfinished))
				}

				for i, c := range clients {
					response, err := io.ReadAll(c.in)
					isLate := time.Since(start) > socket.HTTPReadTimeout+2*time.Second
					// The time in which the event stream must send its header expires together with the body's.
					lacksResponse := !strings.HasPrefix(string(response), "HTTP/1.1 ") && routes[i].target != "/v1/events"
					if err != nil || isLate || lacksResponse {
						t.Fatalf("%s %v with %q: got %.100q, %v after %v, want a response and the end of the connection",
							method, routes[i], unfinished, response, err, time.Since(start))
					}
					_ = c.conn.Close()
				}
			}
		}
	})
}

// A connection serves its next request only after the handler has returned, and has thus released its stream.
func TestEveryRouteCompletesAHeadRequest(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		routes := openAllRoutes(t)
		routes = append(routes, httpRoute{routes[0].address, "/debug/pprof/goroutine?seconds=30", "Accept: */*"})
		for _, route := range routes {
			start := time.Now()
			c := route.send(t, "HEAD", "\r\n")
			if _, _, err := c.readHTTP("HEAD"); err != nil {
				t.Fatalf("%v: %v", route, err)
			}
			if route.target == "*" { // rejected with Connection: close
				continue
			}

			c.send("GET /unknown HTTP/1.1\r\nHost: node\r\n\r\n")
			if _, _, err := c.readHTTP("GET"); err != nil || time.Since(start) > 2*time.Second {
				t.Errorf("%v: the next request ended with %v after %v", route, err, time.Since(start))
			}
			_ = c.conn.Close()
		}
	})
}
