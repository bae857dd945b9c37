package server_test

import (
	"fmt"
	"io"
	"net/http"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
)

// heapInUse returns the bytes of what is still referenced.
func heapInUse() int64 {
	runtime.GC()
	runtime.GC() // what pools held until the first
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// TestIdleConnectionsKeepNoLargeCommand has connections send one large command each and then nothing:
// what they hold is what an idle connection costs, and not what their last command did.
func TestIdleConnectionsKeepNoLargeCommand(t *testing.T) {
	fulltest.Only(t)
	nettest.Virtual(t, func(t *testing.T) {
		const connections, bytes = 32, 1000 << 10
		_, cfg := open(t, counterService, "")
		command := fmt.Sprintf("*2\r\n$4\r\nsize\r\n$%d\r\n%s\r\n", bytes, strings.Repeat("x", bytes))
		many := "*20001\r\n$4\r\nsize\r\n" + strings.Repeat("$1\r\nx\r\n", 20_000)
		var clients []*rawClient
		for range connections {
			c := dial(t, cfg)
			c.expect(command, fmt.Sprint(":", bytes))
			c.expect(many, ":20000")
			c.expect(command, fmt.Sprint(":", bytes))
			clients = append(clients, c)
		}
		idle := heapInUse()
		for _, c := range clients {
			_ = c.conn.Close()
		}
		settle()
		if each := (idle - heapInUse()) / connections; each > 100<<10 {
			t.Errorf("an idle connection holds %d KiB", each>>10)
		}
	})
}

// TestIdleBinaryConnectionsAreSmall has clients that have written and read once.
func TestIdleBinaryConnectionsAreSmall(t *testing.T) {
	const connections, most = 200, 48 << 10
	_, cfg := open(t, counterService, "")
	waitReady(t, cfg)
	before := heapInUse()
	for range connections {
		c := frames(t, cfg.Self().Client)
		c.do(wire.Frame{Kind: wire.Write, Payload: client.Command("incr")})
		c.do(wire.Frame{Kind: wire.Read, Payload: client.Command("get")})
	}
	if each := (heapInUse() - before) / connections; each > most {
		t.Errorf("a connection takes %d bytes, want at most %d", each, most)
	}
}

// pages answers every query with much more than the query has.
type pages struct{ counter }

const pageBytes = 256 << 10

func (*pages) Query(server.Command) (any, error) { return strings.Repeat("x", pageBytes), nil }

// TestAnswersNobodyReadsAreBounded asks for far more than a client takes that does not read: what waits
// for it is not as much as it has asked for.
func TestAnswersNobodyReadsAreBounded(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		const reads = 300
		_, cfg := open(t, func() server.Service {
			return server.RESP(new(pages), server.Write("incr", 1), server.Read("get", 1))
		}, "")
		waitReady(t, cfg)
		before := heapInUse()
		c := frames(t, cfg.Self().Client)
		for id := range uint64(reads) {
			c.send(wire.Frame{ID: id, Kind: wire.Read, Payload: client.Command("get")})
		}
		time.Sleep(time.Second)
		if most := heapInUse() - before; most > 24<<20 {
			t.Errorf("%d MiB wait for a client that reads nothing", most>>20)
		}
		for range reads {
			if f := c.receive(); f.Status != wire.OK || len(f.Payload) < pageBytes {
				t.Fatalf("got status %v with %d bytes", f.Status, len(f.Payload))
			}
		}
	})
}

// TestLargeBodiesShareTheMemory begins to send large bodies until there is no memory for another one, and ends them then.
func TestLargeBodiesShareTheMemory(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		cfg := anyPort(t)
		cfg.Limits.InflightBytes = 1 << 20
		s := openWith(t, cfg, seatsService(), server.Options{})
		at, body := s.HTTPAddr().String(), `"`+strings.Repeat("x", 900_000)+`"`
		ask := func(body io.Reader) int {
			t.Helper()
			r, err := webClient(t, nil).Post("http://"+at+"/holder", "application/json", body)
			if err != nil {
				t.Fatal(err)
			}
			defer r.Body.Close()
			if _, err := io.Copy(io.Discard, r.Body); err != nil {
				t.Fatal(err)
			}
			return r.StatusCode
		}
		var begun []*rawClient
		for range 5 {
			c := dialAt(t, at)
			c.send(fmt.Sprintf("POST /holder HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\nExpect: 100-continue\r\n\r\n", len(body)))
			c.expect("", "HTTP/1.1 100 Continue", "")
			c.send(body[:100_000])
			begun = append(begun, c)
		}
		if status := ask(strings.NewReader(`"1A"`)); status != http.StatusOK {
			t.Errorf("a small body: status %d", status)
		}
		large := func() io.Reader { return strings.NewReader(body) }
		ofUnknownSize := func() io.Reader { return io.MultiReader(large()) }
		for _, reader := range []io.Reader{large(), ofUnknownSize()} {
			if status := ask(reader); status != http.StatusServiceUnavailable {
				t.Errorf("a large body: status %d, want 503", status)
			}
		}
		for _, c := range begun {
			c.expect(body[100_000:], "HTTP/1.1 200 OK")
		}
		for _, reader := range []io.Reader{large(), ofUnknownSize()} {
			if status := ask(reader); status != http.StatusOK {
				t.Errorf("a large body later: status %d", status)
			}
		}
	})
}
