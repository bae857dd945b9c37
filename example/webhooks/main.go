// Webhooks delivers the events of tenants to their HTTP endpoints. The code in this file is not replicated.
package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/connectraft/connect/example/webhooks/webhooks"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

var allowPrivate = flag.Bool("allow-private", false, "also deliver to loopback, private and link-local addresses")

func main() {
	service := server.Typed(webhooks.New, webhooks.Register, webhooks.Publish, webhooks.Replay,
		webhooks.Results, webhooks.Dead, webhooks.Deliver.Bind(send), webhooks.Version2)
	server.Main(service.WithFlags(flag.CommandLine))
}

// transport uses no proxy, which would bypass checkAddress. Unlike an http.Client, it does not follow redirects.
var transport = &http.Transport{
	DialContext:         (&net.Dialer{Control: checkAddress, Timeout: 30 * time.Second}).DialContext,
	TLSHandshakeTimeout: 10 * time.Second,
	MaxIdleConns:        100,
	MaxIdleConnsPerHost: 100,
}

// checkAddress runs before each connection and after name resolution, so a DNS record cannot bypass it.
func checkAddress(_, address string, _ syscall.RawConn) error {
	target, err := netip.ParseAddrPort(address)
	ip := target.Addr().Unmap().WithZone("")
	isPublic := err == nil && ip.IsGlobalUnicast() && !ip.IsPrivate()
	if !isPublic && !*allowPrivate {
		return statemachine.Permanent(fmt.Errorf("%s is not a public address", address))
	}
	return nil
}

// send makes one attempt, on the leader of the tenant's shard.
func send(ctx context.Context, _ statemachine.Caller, key string, d webhooks.Delivery) (none struct{}, _ error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, "POST", d.URL, strings.NewReader(d.Body))
	if err != nil {
		return none, statemachine.Permanent(err)
	}
	request.Header = http.Header{"Idempotency-Key": {key}, "Webhook-Event": {fmt.Sprint(d.Event)}}
	response, err := transport.RoundTrip(request)
	if err != nil {
		return none, err
	}
	defer response.Body.Close()
	// The connection is reused only if the body was read. That is not worth waiting for a large or slow one.
	defer time.AfterFunc(time.Second, cancel).Stop()
	_, _ = io.CopyN(io.Discard, response.Body, 64<<10)
	switch status := response.StatusCode; {
	case status/100 == 2:
		return none, nil
	case status/100 == 5, status == http.StatusRequestTimeout, status == http.StatusTooManyRequests:
		return none, statemachine.RetryAfter(fmt.Errorf("status %d", status), retryDelay(response.Header.Get("Retry-After")))
	}
	return none, statemachine.Permanent(fmt.Errorf("status %d", response.StatusCode))
}

// retryDelay parses a Retry-After header, which is a number of seconds or a date. Otherwise it returns 0, for the usual backoff.
func retryDelay(header string) time.Duration {
	if date, err := http.ParseTime(header); err == nil {
		return time.Until(date)
	}
	seconds, _ := strconv.ParseUint(header, 10, 32) // 0 if invalid, and the maximum if too large
	return time.Duration(seconds) * time.Second
}
