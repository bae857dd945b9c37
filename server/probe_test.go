package server_test

import (
	"testing"
	"time"

	"github.com/connectraft/connect/example/seats/seats"
	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/test/nettest"
)

// TestWriteAtStartupDoesNotDelayProbe sends a typed write and then a liveness probe to a node that has just started, while the
// other members are down. The write must not delay the probe: clients give up on a silent node after a second.
func TestWriteAtStartupDoesNotDelayProbe(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		cfg := threeConfigs(t)[0]
		cfg.Raft.Tick = 10 * time.Second // the node waits for other members for a number of ticks
		serve(t, cfg, seatsService)
		conn, err := nettest.Dial(t, cfg.Self().Client)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		command, err := seats.Reserve.With(seats.ReserveArgs{Seat: "1A", Who: "ann", For: time.Minute})
		if err != nil {
			t.Fatal(err)
		}
		out := wire.AppendFrame(wire.AppendPreamble(nil), wire.Frame{ID: 1, Kind: wire.Write, Payload: command.Command})
		if _, err := conn.Write(wire.AppendFrame(out, wire.Probe(2))); err != nil {
			t.Fatal(err)
		}
		if err := conn.SetReadDeadline(time.Now().Add(time.Second)); err != nil { // the node would wait for 200 s
			t.Fatal(err)
		}
		for {
			reply, err := wire.ReadFrame(conn, 1<<20)
			if err != nil {
				t.Fatalf("no keep-alive: %v", err)
			}
			if reply.ID == 2 {
				return
			}
			if reply.Status != wire.NoLeader {
				t.Errorf("write = %v %s, want the retryable status NoLeader", reply.Status, reply.Payload)
			}
		}
	})
}
