package node

import (
	"io"
	"sync"
	"sync/atomic"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/replica"
	"github.com/connectraft/connect/internal/system/spans"
)

// stateObserver is the state that the apply stage of a group calls. It observes four methods, for
// the status, the metrics and the traces. Only Restore can change a result.
type stateObserver struct {
	*apply.State
	group *Group
	// linker is the state machine if writes are traced, and otherwise nil.
	linker spans.Linker

	// failures counts the consecutive snapshots that failed in the state machine, and lastFailure is
	// the error of the last one; see snapshothealth.go.
	failures    atomic.Int64
	lastFailure atomic.Pointer[error]
	// running is what the apply stage is executing, so that the status can name a command that hangs.
	running struct {
		sync.Mutex
		entry *pb.Entry
		first int64 // Applier.Commands at the start of entry
		query []byte
	}
}

func (o *stateObserver) ApplyEntry(e *pb.Entry, members *pb.ConfState, done func(int, []byte, error)) error {
	o.setRunning(e, nil)
	defer o.setRunning(nil, nil)

	if isProposedHere := done != nil; isProposedHere && o.linker != nil {
		done = o.traceCommands(e, done)
	}
	err := o.State.ApplyEntry(e, members, done)
	o.group.timer.apply(e)
	return err
}

func (o *stateObserver) Query(query []byte) ([]byte, error) {
	o.setRunning(nil, query)
	defer o.setRunning(nil, nil)
	return o.State.Query(query)
}

func (o *stateObserver) Capture(reserve contract.Reserve) contract.View {
	view := o.State.Capture(reserve)
	write := view.Write
	view.Write = func(w io.Writer) error { return o.writeSnapshot(write, w) }
	return view
}

func (o *stateObserver) Restore(at apply.Position, r io.Reader) error {
	if err := o.State.Restore(at, r); err != nil {
		return err
	}
	o.failures.Store(0) // they concerned the previous state
	return o.checkUnread(r)
}

// setRunning records what the apply stage is executing, if describeRunning could name it.
func (o *stateObserver) setRunning(entry *pb.Entry, query []byte) {
	if o.group.node.options.server.CommandName == nil {
		return
	}

	o.running.Lock()
	defer o.running.Unlock()
	o.running.entry, o.running.query = entry, query
	o.running.first = o.group.drive.Applier.Commands.Load()
}

// describeRunning completes the readiness error of a blocked state machine. It returns "" if it cannot name a command.
func (o *stateObserver) describeRunning() string {
	o.running.Lock()
	defer o.running.Unlock()
	name := o.group.node.options.server.CommandName
	if name == nil {
		return ""
	}
	if o.running.query != nil {
		return " in a read (" + name(o.running.query) + "); a restart ends it"
	}
	entry, _ := replica.Unpack(o.running.entry.GetData()) // after an error, it has no commands
	position := int(o.group.drive.Applier.Commands.Load() - o.running.first)
	for i := range entry.Commands {
		if c, err := entry.Next(); err == nil && i == position {
			return " in a write (" + name(c.Data) + "); a restart runs it again, and helps only if other members have applied it"
		}
	}
	return ""
}
