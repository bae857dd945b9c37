package transport

import (
	"bytes"
	"net"
	"testing"
)

func TestReconnectingDoesNotHideAStalledLane(t *testing.T) {
	p := new(peer)
	for i, step := range []struct {
		lane      uint8
		pings     int // on a new connection
		isStalled bool
	}{{laneUrgent, 12, true}, {laneBulk, 1, true}, {laneBulk, 2, false}, {laneUrgent, 8, false}, {laneUrgent, 8, false}} {
		conn, acceptor := net.Pipe()
		go func() {
			defer acceptor.Close()
			var ping batch
			ping.ping()
			_, _ = acceptor.Write(bytes.Repeat(ping.buffer, step.pings))
		}()
		_ = (&lane{peer: p, number: step.lane}).readPings(conn)
		if got := p.urgentOnlyPings.Load() > stalledAfterPings; got != step.isStalled {
			t.Errorf("step %d: stalled is %v, want %v", i, got, step.isStalled)
		}
	}
}
