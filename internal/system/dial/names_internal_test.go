package dial

import (
	"context"
	"net"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// slowResolver resolves every name to one address, after a delay.
type slowResolver struct {
	address string
	delay   time.Duration
}

func (r slowResolver) LookupHost(ctx context.Context, _ string) ([]string, error) {
	time.Sleep(r.delay)
	return []string{r.address}, ctx.Err()
}

func TestNames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const slow = 5 * time.Second
		var names Names
		for _, step := range []struct {
			name     string
			resolver slowResolver
			want     string
			pause    time.Duration
		}{
			{"the first attempt times out", slowResolver{"a", slow}, "", 0},
			{"the second attempt joins the pending lookup", slowResolver{"unused", slow}, "a", 0},
			{"a slow lookup yields the previous result", slowResolver{"b", slow}, "a", slow},
			{"a slow lookup still updates the cache", slowResolver{"c", slow}, "b", slow},
			{"a fast lookup yields the new result", slowResolver{"d", time.Millisecond}, "d", 2 * resultLifetime},
			{"results expire", slowResolver{"e", slow}, "", slow},
		} {
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
			got, err := names.Lookup(ctx, step.resolver, "node.test:1")
			cancel()
			if strings.Join(got, ",") != step.want || (err != nil) != (step.want == "") {
				t.Errorf("%s: got %q, %v, want %q", step.name, got, err, step.want)
			}
			time.Sleep(step.pause)
		}
	})
}

func TestDialSkipsSilentAndRefusingAddresses(t *testing.T) {
	const serving, silent, refusing = "127.0.0.1", "127.0.0.2", "127.0.0.3"
	l, err := net.Listen("tcp", serving+":0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	_, port, _ := net.SplitHostPort(l.Addr().String())
	s := &System{Dialer: net.Dialer{ControlContext: func(ctx context.Context, _, address string, _ syscall.RawConn) error {
		switch CertificateHost(address) {
		case serving:
			return nil
		case silent:
			<-ctx.Done()
		}
		return syscall.ECONNREFUSED
	}}}
	for _, hosts := range [][]string{{serving, silent}, {silent, refusing, serving}} {
		conn, err := s.dialAny(t.Context(), "tcp", hosts, port)
		if err != nil {
			t.Fatalf("%v: %v", hosts, err)
		}
		_ = conn.Close()
	}
	if _, err := s.dialAny(t.Context(), "tcp", []string{refusing, refusing}, port); err == nil {
		t.Error("dialAny succeeded, want a connection refused error")
	}
}
