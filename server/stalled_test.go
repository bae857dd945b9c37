package server_test

import (
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/test/nettest"
)

// TestStalledCommandsHoldNoMemoryForEver begins large commands and never ends them, as clients do whose
// machine has died. Together they take all the memory that there is for large commands: others get it
// back after the time that a request has.
func TestStalledCommandsHoldNoMemoryForEver(t *testing.T) {
	t.Parallel()
	const limits = "[limits]\ninflight_bytes = \"1MiB\"\nrequest_timeout = \"2s\"\n"
	for name, begin := range map[string]string{
		"frames": string(wire.AppendPreamble(nil)) + "\x00\x00\x10\x00" + "\x00\x00\x00\x00",
		"RESP":   "*2\r\n$4\r\nsize\r\n$1000000\r\n" + strings.Repeat("x", 600_000),
	} {
		t.Run(name, func(t *testing.T) {
			nettest.Virtual(t, func(t *testing.T) {
				_, cfg := open(t, counterService, limits)
				waitReady(t, cfg)
				c := frames(t, cfg.Self().Client)
				// The server refuses this command when it has read all of it.
				large := wire.Frame{Kind: wire.Write, Payload: client.Command("unknown", strings.Repeat("x", 500_000))}
				taken := func() bool {
					reply := c.do(large)
					if reply.Status != wire.Refused && reply.Status != wire.Overloaded {
						t.Fatalf("got status %v: %s", reply.Status, reply.Payload)
					}
					return reply.Status == wire.Refused
				}
				for range 8 {
					dial(t, cfg).send(begin)
				}
				if time.Sleep(time.Second); taken() {
					t.Error("stalled commands do not take all memory")
				}
				if time.Sleep(4 * time.Second); !taken() {
					t.Error("a large command is not taken after twice the time of a request")
				}
			})
		})
	}
}
