package drive

import (
	"encoding/binary"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/engine/raft/replica"
)

func TestDispatcherRetriesNewestFirstNearTheTimeout(t *testing.T) {
	_, d := newFake(t, 1, 2, 3)
	d.Node.RequestTimeout = 90 * d.Node.Tick
	d.dispatcher = &dispatcher{group: d.Group}
	d.Node.Peers.now.Store(100)
	oldest, newest := &Call{firstRetryAt: 20}, &Call{firstRetryAt: 90}
	d.retries = []replica.Proposal{oldest, newest}

	d.queueRetries()
	if queue := d.dispatcher.queue; len(queue) != 2 || queue[0] != newest {
		t.Errorf("queue = %v, want the newest of two calls first", queue)
	}
}

func TestRetriesAreNotLimitedWithoutARequestTimeout(t *testing.T) {
	f, d := newFake(t, 1, 2, 3)
	d.applyBacklog.samples = [8]applySample{{time.Second, 1}, {time.Second, 1}}
	d.Applier.Commands.Add(1)
	d.tickBacklog()

	const count = 20
	var calls []*Call
	for range count {
		calls = append(calls, &Call{Group: d.Group, Retry: true, Waiter: &recordingWaiter{}})
	}
	d.sendCalls(2, KindForward, calls)
	reply := binary.AppendUvarint(binary.LittleEndian.AppendUint64(nil, 1), count)
	for range count {
		reply = append(reply, replyOf(ErrOverloaded), 0, 0)
	}
	if err := d.Node.HandleReply(2, reply); err != nil {
		t.Fatal(err)
	}

	d.retries = f.inbox.Close().retries
	if due := d.takeRetries(); len(due) != count {
		t.Errorf("%d calls are retried in one tick, want %d", len(due), count)
	}
}
