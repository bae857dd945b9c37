package client_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/test/nettest"
)

// passwordChecker is a node that hashes one password at a time, and remembers those that were right.
type passwordChecker struct {
	*node
	logins atomic.Int64
}

func servePasswords(t *testing.T, hashTime time.Duration) *passwordChecker {
	p, slot, known := new(passwordChecker), make(chan struct{}, 1), map[string]bool{}
	p.node = serve(t, func(_ int, request wire.Frame) wire.Frame {
		if request.IsLogin() {
			p.logins.Add(1)
			slot <- struct{}{}
			if !known[string(request.Payload)] {
				time.Sleep(hashTime)
			}
			known[string(request.Payload)] = true
			<-slot
		}
		return wire.Frame{}
	})
	return p
}

func TestSlowLoginIsCompleted(t *testing.T) {
	for hashTime, wantLogins := range map[time.Duration]int64{time.Second: 1, 10 * time.Second: 2} {
		nettest.Virtual(t, func(t *testing.T) {
			n := servePasswords(t, hashTime)
			c := openWith(t, client.Options{Addresses: []string{n.address}, Password: "x", Timeout: waitMax})

			start := time.Now()
			if _, err := c.Read(t.Context(), nil); err != nil {
				t.Error(err)
			}
			wantWithin(t, start, hashTime+10*time.Millisecond)
			if got := n.logins.Load(); got != wantLogins {
				t.Errorf("%d logins with a hash of %v, want %d", got, hashTime, wantLogins)
			}
		})
	}
}

// The last client waits twice as long as one login may take.
func TestManyClientsReachNodesThatCheckPasswords(t *testing.T) {
	const clients, hashTime = 200, 25 * time.Millisecond
	for _, nodes := range []int{1, 3} {
		nettest.Virtual(t, func(t *testing.T) {
			var addresses []string
			for range nodes {
				addresses = append(addresses, servePasswords(t, hashTime).address)
			}

			start := time.Now()
			var reads sync.WaitGroup
			for i := range clients {
				c := openWith(t, client.Options{Addresses: addresses, User: fmt.Sprint(i), Password: "x"})
				reads.Go(func() {
					if _, err := c.Read(t.Context(), nil); err != nil {
						t.Error(err)
					}
				})
			}
			reads.Wait()
			wantWithin(t, start, clients*hashTime+100*time.Millisecond)
		})
	}
}

// The first connection reaches a node that responds to probes, and falls silent when the login arrives.
func TestNodeThatFreezesDuringTheLoginIsLeft(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		balancer := serve(t, func(number int, _ wire.Frame) wire.Frame {
			if number == 1 {
				return wire.Frame{Status: noReply}
			}
			return wire.Frame{}
		})
		c := openWith(t, client.Options{Addresses: []string{balancer.address}, Password: "x", Timeout: waitMax})

		start := time.Now()
		if _, err := c.Read(t.Context(), nil); err != nil {
			t.Error(err)
		}
		wantWithin(t, start, 1250*time.Millisecond)
	})
}

// A canceled call does not count against its node, and no single call waits long enough to dial another.
func TestCanceledCallsLeaveANodeThatIsSilentDuringTheLogin(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		silent := serve(t, func(int, wire.Frame) wire.Frame { return wire.Frame{Status: noReply} })
		c := openWith(t, client.Options{Addresses: []string{silent.address, serve(t, echo).address}, Password: "x"})

		var err error
		for range 6 {
			ctx, cancel := context.WithCancel(t.Context())
			time.AfterFunc(100*time.Millisecond, cancel)
			_, err = c.Read(ctx, nil)
		}
		if err != nil {
			t.Errorf("the read after half a second returned %v", err)
		}
	})
}

// backend makes one connection behind a load balancer.
type backend func(context.Context) (net.Conn, error)

func backendOf(t *testing.T, n *node) backend {
	return func(ctx context.Context) (net.Conn, error) {
		return nettest.Dialer(t).DialContext(ctx, "tcp", n.address)
	}
}

func refusingBackend(context.Context) (net.Conn, error) {
	return nil, &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
}

func silentBackend(ctx context.Context) (net.Conn, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

// statusBackend responds to every login with a status.
func statusBackend(t *testing.T, status wire.Status) backend {
	return backendOf(t, serve(t, func(int, wire.Frame) wire.Frame { return wire.Frame{Status: status} }))
}

// roundRobin is a dialer that uses its backends in turn.
type roundRobin struct {
	backends []backend
	dials    atomic.Int64
}

func (r *roundRobin) DialContext(ctx context.Context, _, _ string) (net.Conn, error) {
	return r.backends[int(r.dials.Add(1)-1)%len(r.backends)](ctx)
}

// openBalanced opens a client with one address, whose connections go to the backends in turn.
func openBalanced(t *testing.T, o client.Options, backends ...backend) *client.Client {
	o.Addresses, o.Dialer = []string{"127.0.0.1:1"}, &roundRobin{backends: backends}
	return openWith(t, o)
}

// Every login is slow enough for a second attempt, which fails at once.
func TestFailedAttemptDoesNotEndASlowOne(t *testing.T) {
	for name, failing := range map[string]func(*testing.T) backend{
		"refused":    func(*testing.T) backend { return refusingBackend },
		"closed":     func(t *testing.T) backend { return statusBackend(t, hangUp) },
		"overloaded": func(t *testing.T) backend { return statusBackend(t, wire.Overloaded) },
	} {
		t.Run(name, func(t *testing.T) {
			nettest.Virtual(t, func(t *testing.T) {
				slow := backendOf(t, serve(t, func(_ int, request wire.Frame) wire.Frame {
					if request.IsLogin() {
						time.Sleep(1400 * time.Millisecond)
					}
					return wire.Frame{}
				}))
				c := openBalanced(t, client.Options{Password: "x"}, slow, failing(t))

				if _, err := c.Read(t.Context(), nil); err != nil {
					t.Error(err)
				}
			})
		})
	}
}

// The first attempt times out after 2.5 s. The second has then taken 2 s, and needs 2.2 s.
func TestTimeoutOfTheFirstAttemptDoesNotEndALaterOne(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		healthy := backendOf(t, serve(t, echo))
		slow := func(ctx context.Context) (net.Conn, error) {
			select {
			case <-time.After(2200 * time.Millisecond):
				return healthy(ctx)
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}
		c := openBalanced(t, client.Options{}, silentBackend, slow, silentBackend, silentBackend, silentBackend)

		start := time.Now()
		if _, err := c.Read(t.Context(), nil); err != nil {
			t.Error(err)
		}
		wantWithin(t, start, 2750*time.Millisecond)
	})
}

func TestRejectedLoginEndsAllAttempts(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		c := openBalanced(t, client.Options{Password: "x"}, silentBackend, statusBackend(t, wire.Refused))

		start := time.Now()
		if _, err := c.Read(t.Context(), nil); !errors.Is(err, client.ErrRefused) {
			t.Errorf("got %v, want ErrRefused", err)
		}
		wantWithin(t, start, 550*time.Millisecond)
	})
}

func TestRefusedDialIsRetriedPromptly(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		c := openBalanced(t, client.Options{}, refusingBackend, backendOf(t, serve(t, echo)))

		start := time.Now()
		if _, err := c.Read(t.Context(), nil); err != nil {
			t.Error(err)
		}
		wantWithin(t, start, 100*time.Millisecond)
	})
}

// The first dial succeeds just as it is canceled.
func TestLateConnectionIsClosed(t *testing.T) {
	for name, second := range map[string]func(*testing.T) backend{
		"after a success": func(t *testing.T) backend { return backendOf(t, serve(t, echo)) },
		"after Close":     func(*testing.T) backend { return silentBackend },
	} {
		t.Run(name, func(t *testing.T) {
			nettest.Virtual(t, func(t *testing.T) {
				near, far := net.Pipe()
				defer far.Close()
				late := func(ctx context.Context) (net.Conn, error) {
					<-ctx.Done()
					return near, nil
				}
				c := openBalanced(t, client.Options{}, late, second(t))

				ctx, cancel := context.WithTimeout(t.Context(), 700*time.Millisecond)
				defer cancel()
				_, _ = c.Read(ctx, nil)
				start := time.Now()
				_ = c.Close()
				wantWithin(t, start, 0)

				_ = far.SetDeadline(time.Now().Add(time.Second))
				if _, err := io.ReadAll(far); errors.Is(err, os.ErrDeadlineExceeded) {
					t.Error("the connection is still open")
				}
			})
		})
	}
}

func TestSetupAtASilentAddressEnds(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		var pending atomic.Int64
		c := openBalanced(t, client.Options{Timeout: 10 * time.Second}, func(ctx context.Context) (net.Conn, error) {
			pending.Add(1)
			defer pending.Add(-1)
			return silentBackend(ctx)
		})

		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		_, _ = c.Read(ctx, nil)
		time.Sleep(10 * time.Second)

		for range time.Minute / time.Second {
			if n := pending.Load(); n != 0 {
				t.Fatalf("%d dials are pending after Options.Timeout", n)
			}
			time.Sleep(time.Second)
		}
	})
}

func TestCallsThatTimeOutDuringASetupLeaveNoGoroutines(t *testing.T) {
	const calls = 500
	for _, addresses := range [][]string{{"127.0.0.1:1"}, {"127.0.0.1:1", "127.0.0.1:2", "127.0.0.1:3"}} {
		nettest.Virtual(t, func(t *testing.T) {
			dialer := &roundRobin{backends: []backend{silentBackend}}
			c := openWith(t, client.Options{Addresses: addresses, Dialer: dialer, Timeout: waitMax})

			before := runtime.NumGoroutine()
			for range calls {
				ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
				_, _ = c.Read(ctx, nil)
				cancel()
			}
			synctest.Wait()

			if left := runtime.NumGoroutine() - before; left > calls/10 {
				t.Errorf("%d calls to %d addresses left %d goroutines", calls, len(addresses), left)
			}
		})
	}
}
