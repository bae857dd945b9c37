package node_test

import (
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/raft/question"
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
			o.Questions = &question.Exchange{Answer: func(ctx context.Context, _ uint64, _ []byte) []byte {
				<-ctx.Done()
				return nil
			}}
		})
		p.lead(t, startGroup(t, n))
		for range 100 {
			p.request(t, 1, "program")
			for len(p.frames) > 0 {
				<-p.frames
			}
		}
		p.request(t, 2, "members")
		if answer := string(p.next(t).payload[8:]); !strings.HasPrefix(answer, `{"leader":2`) {
			t.Errorf("the request for the members got %s", answer)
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
		answer := make([]byte, question.AnswerBytesMax)
		n, p := besideFakeLeader(t, func(o *node.Options) {
			o.Questions = &question.Exchange{Answer: func(context.Context, uint64, []byte) []byte { return answer }}
			o.PeerDial = func(ctx context.Context, address string) (net.Conn, error) {
				conn, err := network.Dial(ctx, address)
				if err != nil {
					return nil, err
				}
				return congested{conn, t.Context()}, nil
			}
		})
		for range 20 {
			p.request(t, 1, "program")
		}
		if queued := n.Peers()[0].QueueBytes; queued < question.AnswerBytesMax || queued > 2*question.AnswerBytesMax {
			t.Errorf("%d bytes wait for the peer, want one answer", queued)
		}
	})
}
