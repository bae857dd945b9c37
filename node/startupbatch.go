package node

import (
	"sync"

	"github.com/connectraft/connect/wal"
)

// startupBatch collects the first updates of new groups, to append them in one write. A group that is new to the log costs a sync and
// a write that names all groups, so ten thousand of them must not come one by one. It holds at most one update for each starting
// group.
type startupBatch struct {
	sync.Mutex
	waiting []startupUpdate
}

type startupUpdate struct {
	update wal.Update
	result chan error
}

// appendNow has the log writer persist an update, and waits for it.
func (n *Node) appendNow(u wal.Update) error {
	result := make(chan error, 1)
	n.startupBatch.Lock()
	n.startupBatch.waiting = append(n.startupBatch.waiting, startupUpdate{u, result})
	first := len(n.startupBatch.waiting) == 1
	n.startupBatch.Unlock()
	if first {
		n.logWriter.maintenance.put(n.appendStartupBatch)
	}
	return n.await(result)
}

// updatesAtOnce bounds one write.
const updatesAtOnce = 512

// appendStartupBatch runs on the log writer. One refused update must not fail the others, so after an error each is tried alone.
func (n *Node) appendStartupBatch() {
	n.startupBatch.Lock()
	waiting := n.startupBatch.waiting
	n.startupBatch.waiting = nil
	n.startupBatch.Unlock()
	for len(waiting) > 0 {
		some := waiting[:min(len(waiting), updatesAtOnce)]
		waiting = waiting[len(some):]
		updates := make([]wal.Update, len(some))
		for i := range some {
			updates[i] = some[i].update
		}
		err := n.wal().Append(updates, true)
		for i := range some {
			if err != nil && len(some) > 1 {
				some[i].result <- n.wal().Append(updates[i:i+1], true)
			} else {
				some[i].result <- err
			}
		}
	}
}
