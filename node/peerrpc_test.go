package node_test

import (
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/raft/peerrpc"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/node"
)

// request sends a control request about the first group, and waits until node 1 has done what it can.
func (p *fakePeer) request(t *testing.T, id uint64, ask string) {
	t.Helper()
	if err := p.Send(1, 1, 7, fmt.Appendf(binary.LittleEndian.AppendUint64(nil, id), `{"ask":%q}`, ask)); err != nil {
		t.Fatal(err)
	}
	time.Sleep(tick) // of the virtual clock
}

func TestSlowAnswersLeaveRoomForOtherRequests(t *testing.T) {
	virtual(t, func(t *testing.T) {
		n, p := besideFakeLeader(t, func(o *node.Options) {
			private.Of(o).SetPeerRPC(&peerrpc.Exchange{HandleRequest: func(ctx context.Context, _ uint64, _ []byte) []byte {
				<-ctx.Done()
				return nil
			}})
		})
		p.lead(t, startGroup(t, n))
		for id := range uint64(100) {
			p.request(t, 1+id, "program")
			for len(p.frames) > 0 {
				<-p.frames
			}
		}
		p.request(t, 101, "members")
		if answer := string(p.next(t).payload[8:]); !strings.HasPrefix(answer, `{"leader":2`) {
			t.Errorf("the request for the members got %s", answer)
		}
	})
}

// A peer repeats its question while it waits. If each copy were worked on, slow answers would become slower, and the refusal of a
// copy would make the peer give up the answer that is under way.
func TestRepeatedQuestionIsWorkedOnOnce(t *testing.T) {
	virtual(t, func(t *testing.T) {
		var calls atomic.Int64
		counted := make(chan struct{})
		_, p := besideFakeLeader(t, func(o *node.Options) {
			private.Of(o).SetPeerRPC(&peerrpc.Exchange{HandleRequest: func(context.Context, uint64, []byte) []byte {
				calls.Add(1)
				<-counted
				return []byte("counts")
			}})
		})
		for range 20 {
			p.request(t, 1, "program")
		}
		close(counted)
		if answer := string(p.next(t).payload[8:]); answer != "counts" || calls.Load() != 1 {
			t.Errorf("the question was worked on %d times, and got %s", calls.Load(), answer)
		}
	})
}

// congested is a connection on which a large write hangs until ctx ends.
type congested struct {
	net.Conn
	ctx context.Context
}

func (c congested) Write(b []byte) (int, error) {
	if len(b) > 64<<10 {
		<-c.ctx.Done()
	}
	return c.Conn.Write(b)
}

func TestLargeAnswersLeaveRoomForAppends(t *testing.T) {
	virtual(t, func(t *testing.T) {
		answer := make([]byte, peerrpc.ResponseBytesMax)
		n, p := besideFakeLeader(t, func(o *node.Options) {
			private.Of(o).SetPeerRPC(&peerrpc.Exchange{HandleRequest: func(context.Context, uint64, []byte) []byte { return answer }})
			o.PeerDial = func(ctx context.Context, address string) (net.Conn, error) {
				conn, err := network.Dial(ctx, address)
				if err != nil {
					return nil, err
				}
				return congested{conn, t.Context()}, nil
			}
		})
		for id := range uint64(20) {
			p.request(t, 1+id, "program")
		}
		if queued := n.Peers()[0].QueueBytes; queued < peerrpc.ResponseBytesMax || queued > 2*peerrpc.ResponseBytesMax {
			t.Errorf("%d bytes wait for the peer, want one answer", queued)
		}
	})
}
