package client_test

import (
	"context"
	"net"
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
				if name == "no delay" && nodes.earlyProbes.Load() > 0 {
					t.Error("the connection has taken another round trip")
				}
			})
		})
	}
}
