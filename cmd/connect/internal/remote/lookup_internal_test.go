package remote

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/system/dial"
)

func TestRequestTimeoutExcludesTheLookup(t *testing.T) {
	var queried atomic.Pointer[time.Time]
	defer func(previous *dial.System) { dialer = previous }(dialer)
	dialer = new(dial.System)
	dialer.Dialer.Resolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		queried.Store(new(time.Now()))
		return nil, errors.New("no name server")
	}}
	ctx, cancel := withRequestTimeout(t.Context(), "node.test.:1")
	defer cancel()
	end, _ := ctx.Deadline()
	if last := queried.Load(); last == nil || end.Sub(*last) < RequestTimeout {
		t.Errorf("request deadline = %v, want at least RequestTimeout after the last DNS query at %v", end, last)
	}
}
