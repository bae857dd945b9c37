package client_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/test/nettest"
)

// slowNodes reads nothing before resumeAt, and takes loginTime for each login.
type slowNodes struct {
	resumeAt                         time.Time
	loginTime                        time.Duration
	connections, logins, earlyProbes atomic.Int32
}

func (b *slowNodes) listen(t *testing.T) string {
	l := nettest.Listen(t)
	var served sync.WaitGroup
	served.Go(func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			b.connections.Add(1)
			served.Go(func() { b.converse(conn) })
		}
	})
	t.Cleanup(func() {
		_ = l.Close()
		served.Wait()
	})
	return l.Addr().String()
}

func (b *slowNodes) converse(conn net.Conn) {
	defer conn.Close()
	time.Sleep(time.Until(b.resumeAt))
	if wire.ReadPreamble(conn) != nil {
		return
	}
	for isLoggedIn := false; ; {
		request, err := wire.ReadFrame(conn, 1<<20)
		if err != nil {
			return
		}
		reply := wire.Frame{ID: request.ID, Kind: wire.Reply}
		if request.IsLogin() {
			isLoggedIn = true
			b.logins.Add(1)
			time.Sleep(b.loginTime)
		} else if request.Group == wire.ProbeGroup {
			reply.Status = wire.NoGroup
		}
		if !isLoggedIn {
			b.earlyProbes.Add(1)
		}
		if _, err := conn.Write(wire.AppendFrame(nil, reply)); err != nil {
			return
		}
	}
}

func TestEachListedNodeGetsOneLogin(t *testing.T) {
	const delay = 2 * time.Second
	for name, test := range map[string]struct{ stall, login, token time.Duration }{
		"no delay":   {},
		"slow login": {login: delay},
		"stall":      {stall: delay, login: 50 * time.Millisecond},
		"slow token": {token: delay},
	} {
		t.Run(name, func(t *testing.T) {
			nettest.Virtual(t, func(t *testing.T) {
				nodes := &slowNodes{resumeAt: time.Now().Add(test.stall), loginTime: test.login}
				o := client.Options{Addresses: []string{nodes.listen(t), nodes.listen(t), nodes.listen(t)}, Password: "secret",
					Dialer: nettest.Network(t)}
				var tokens atomic.Int32
				if test.token > 0 {
					o.Password, o.Token = "", func(ctx context.Context) (string, error) {
						tokens.Add(1)
						select {
						case <-time.After(test.token):
						case <-ctx.Done():
						}
						return "token", ctx.Err()
					}
				}
				c, err := client.Open(o)
				if err != nil {
					t.Fatal(err)
				}
				defer c.Close()

				if _, err := c.Read(t.Context(), nil); err != nil {
					t.Fatal(err)
				}
				time.Sleep(3 * delay)
				t.Logf("%d connections, %d logins, %d tokens, %d probes before a login", nodes.connections.Load(), nodes.logins.Load(),
					tokens.Load(), nodes.earlyProbes.Load())
				if nodes.logins.Load() > 3 || tokens.Load() > 3 {
					t.Error("want at most three logins and tokens")
				}
				if name == "no delay" && nodes.earlyProbes.Load() != nodes.logins.Load() {
					t.Error("want one probe before each login")
				}
			})
		})
	}
}

func TestPortThatRequiresTLSGetsNoSecret(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		var served sync.WaitGroup
		listeners := []net.Listener{nettest.Listen(t), nettest.Listen(t)}
		o := client.Options{Password: "the secret", Dialer: nettest.Network(t)}
		for _, l := range listeners {
			o.Addresses = append(o.Addresses, l.Addr().String())
			served.Go(func() {
				for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
					_, _ = io.WriteString(conn, "-ERR this port requires TLS\r\n")
					if received, _ := io.ReadAll(conn); bytes.Contains(received, []byte(o.Password)) {
						t.Error("the password was sent in plaintext")
					}
					_ = conn.Close()
				}
			})
		}

		c, err := client.Open(o)
		if err != nil {
			t.Fatal(err)
		}
		_, err = c.Read(t.Context(), nil)
		if !errors.Is(err, client.ErrUnavailable) || !strings.Contains(err.Error(), "requires TLS") {
			t.Errorf("got %v, want ErrUnavailable because of TLS", err)
		}

		_ = errors.Join(c.Close(), listeners[0].Close(), listeners[1].Close())
		served.Wait()
	})
}
