package main

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/connectraft/connect/example/webhooks/webhooks"
	"github.com/connectraft/connect/internal/typed"
)

// The test calls checkAddress directly, and opens no connection.
func TestCheckAddress(t *testing.T) {
	public := []string{"192.0.2.1", "[::ffff:192.0.2.1]", "[2001:db8::1]"}
	blocked := []string{
		"127.0.0.1", "127.9.9.9", "[::1]", "[::ffff:127.0.0.1]", // loopback
		"10.0.0.1", "172.16.0.1", "192.168.0.1", "[fd00::1]", "[::ffff:10.0.0.1]", // private
		"169.254.0.1", "[fe80::1]", "[fe80::1%eth0]", "[::ffff:169.254.0.1]", // link-local
		"0.0.0.0", "[::]", "[::%lo]", "[::ffff:0.0.0.0]", "", // unspecified
		"224.0.0.1", "[ff02::1]", "255.255.255.255", // multicast and broadcast
	}
	expect := func(hosts []string, isAllowed bool) {
		t.Helper()
		for _, host := range hosts {
			if err := checkAddress("tcp", host+":80", nil); (err == nil) != isAllowed {
				t.Errorf("%q: got %v, want allowed = %t", host, err, isAllowed)
			}
		}
	}
	expect(public, true)
	expect(blocked, false)

	*allowPrivate = true
	defer func() { *allowPrivate = false }()
	expect(blocked, true)
}

func TestNoProxy(t *testing.T) {
	if transport.Proxy != nil {
		t.Error("transport.Proxy is set, want nil: a proxy hides the endpoint's address from checkAddress")
	}
}

func TestSendHonorsRetryAfterAndReusesConnections(t *testing.T) {
	*allowPrivate = true
	defer func() { *allowPrivate = false }()
	delays := map[string]time.Duration{"60": time.Minute, "": 0, "-1": 0, "soon": 0, "99999999999999999999": 24 * time.Hour,
		"Fri, 01 Jan 2500 00:00:00 GMT": 24 * time.Hour, "Sat, 01 Jan 2000 00:00:00 GMT": 0}
	callers := make(chan string, 1)
	endpoint := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		callers <- r.RemoteAddr
		w.Header().Set("Retry-After", r.Header.Get("Idempotency-Key"))
		http.Error(w, "busy", http.StatusTooManyRequests)
	}))
	defer endpoint.Close()
	connections := map[string]bool{}
	for header, want := range delays {
		_, err := send(t.Context(), nil, header, webhooks.Delivery{URL: endpoint.URL})
		var got time.Duration
		if retry, ok := errors.AsType[*typed.RetryAfterError](err); ok {
			got = retry.Delay
		}
		if err == nil || got != want {
			t.Fatalf("Retry-After %q: got %v with a delay of %v, want %v", header, err, got, want)
		}
		connections[<-callers] = true
	}
	if len(connections) == len(delays) {
		t.Error("each delivery opened a new connection, want connection reuse")
	}
}
