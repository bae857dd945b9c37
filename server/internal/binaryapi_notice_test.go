package internal_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/test/memnet"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/servertest"
	"github.com/connectraft/connect/statemachine"
)

func TestWriteRejectedOnArrivalIsNotApplied(t *testing.T) {
	for name, isFrozen := range map[string]bool{"late reply": false, "lost connection": true} {
		t.Run(name, func(t *testing.T) {
			forEachWayToWrite(t, func(t *testing.T, cluster *servertest.Cluster, send writeFunc) {
				if isFrozen {
					time.AfterFunc(10*time.Millisecond, func() { nettest.Network(t).Drop(func(memnet.Packet) bool { return true }) })
				}
				ctx, cancel := context.WithTimeout(t.Context(), 1400*time.Millisecond)
				defer cancel()

				_, err := send(ctx, operation{ID: 1})
				if errors.Is(err, client.ErrUnknown) || !errors.Is(err, client.ErrUnavailable) {
					t.Errorf("got %q, want ErrUnavailable", err)
				}

				nettest.Network(t).Drop(nil)
				time.Sleep(5 * time.Second)
				if ids, err := listIDs.Call(t.Context(), cluster.Servers[0], operation{}); !slices.Equal(ids, []int{0}) {
					t.Errorf("the state is %v (%v), want only the slow write", ids, err)
				}
			})
		})
	}
}

// The first attempt is rejected, and the second is applied after the deadline.
func TestNoticeCoversOnlyItsAttempt(t *testing.T) {
	forEachWayToWrite(t, func(t *testing.T, _ *servertest.Cluster, send writeFunc) {
		time.Sleep(time.Second)
		if _, err := send(t.Context(), operation{Cost: time.Second}); !errors.Is(err, client.ErrUnknown) {
			t.Errorf("got %v, want ErrUnknown", err)
		}
	})
}

// encoder is a caller that only stores the encoded command.
type encoder struct{ command []byte }

func (e *encoder) Call(_ context.Context, r statemachine.Request) ([]byte, error) {
	e.command = slices.Clone(r.Command)
	return nil, errors.ErrUnsupported
}

func TestOnlyClientsThatAskGetRejectionNotices(t *testing.T) {
	var slow encoder
	_, _ = appendID.Call(t.Context(), &slow, operation{Cost: time.Second})

	for bound, want := range map[uint64][]wire.Status{
		0:  {wire.OK, wire.OK, wire.Overloaded, wire.Overloaded}, // the client has not asked for notices
		17: {wire.OK, wire.RejectionNotice, wire.RejectionNotice, wire.OK, wire.Overloaded, wire.Overloaded},
	} {
		nettest.Virtual(t, func(t *testing.T) {
			conn, err := nettest.Dial(t, startHistory(t, 1, admitOnly(1)).Members[0].Client)
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()

			probe := wire.CanWatch(1)
			probe.Bound = bound
			requests := wire.AppendFrame(wire.AppendPreamble(nil), probe)
			for _, id := range []uint64{2, 3, 4} {
				requests = wire.AppendFrame(requests, wire.Frame{ID: id, Kind: wire.Write, Payload: slow.command})
			}
			if _, err := conn.Write(requests); err != nil {
				t.Fatal(err)
			}

			for i, status := range want {
				reply, err := wire.ReadFrame(conn, 1<<20)
				if err != nil || reply.Status != status {
					t.Fatalf("bound %d: frame %d has status %v (%v), want %v", bound, i, reply.Status, err, status)
				}
			}
		})
	}
}
