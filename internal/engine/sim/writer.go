package sim

import (
	"errors"
	"slices"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/raft/drive"
	"github.com/connectraft/connect/wal"
)

// writer simulates the goroutine of the log writer. A write takes virtual time; the log is changed at
// its end, when wal.Append would return.
type writer struct {
	p         *process
	drive     *drive.Writer
	queue     []drive.AppendRequest // the Ready channel
	batch     []drive.AppendRequest
	updates   []wal.Update
	work      []func() // queued maintenance
	startedAt int64    // start time of the current write, or -1
	waiting   bool     // the disk is full
	scheduled bool
	delivers  bool // the responses of a batch are being sent

	runFunc, endFunc func() // run and end as method values, to avoid allocations
}

// diskFullDelay mirrors diskFullBatchDelay in node/logwriter.go.
const diskFullDelay = 10 * time.Millisecond

func newWriter(p *process) *writer {
	a := &writer{p: p, drive: drive.NewWriter(p.node), startedAt: -1}
	a.runFunc, a.endFunc = a.run, a.end
	return a
}

// syncing returns the elapsed time of the current write, or 0.
func (a *writer) syncing() time.Duration {
	if a.startedAt < 0 {
		return 0
	}
	return time.Duration(a.p.w.now - a.startedAt)
}

func (a *writer) put(r drive.AppendRequest) {
	a.queue = append(a.queue, r)
	a.kick()
}

func (a *writer) queueMaintenance(work func()) {
	a.work = append(a.work, work)
	a.kick()
}

func (a *writer) kick() {
	if a.scheduled || a.startedAt >= 0 || a.p.failed != nil {
		return
	}
	a.scheduled = true
	delay := a.p.w.between(time.Microsecond, 20*time.Microsecond)
	if a.p.node.Disk.Full() && len(a.queue) > 0 {
		delay = diskFullDelay
	}
	a.p.after(delay, a.runFunc)
}

// run performs queued maintenance, and then starts writing the next batch.
func (a *writer) run() {
	a.scheduled = false
	if a.p.failed != nil || a.startedAt >= 0 { // maintenance may have scheduled an extra run
		return
	}
	a.maintain()
	if a.waiting || len(a.queue) == 0 || a.p.failed != nil {
		return
	}
	a.collect()
	a.respondEarly()
	if len(a.updates) == 0 {
		a.deliver()
		return
	}
	a.begin()
}

func (a *writer) collect() {
	n := min(len(a.queue), a.p.w.plan.config.readiesAtOnce)
	a.batch, a.queue = a.queue[:n:n], a.queue[n:]
	next := 1
	a.drive.Collect(a.batch[0], func() (r drive.AppendRequest, ok bool) {
		if next == n {
			return r, false
		}
		next++
		return a.batch[next-1], true
	})
	a.updates = a.p.w.mutateUpdates(a.p, a.drive.Updates())
}

// begin schedules the completion of the write after a random disk latency.
func (a *writer) begin() {
	h, c := a.p.h, &a.p.w.plan.config
	a.startedAt = a.p.w.now
	took := a.p.w.between(c.diskMin, c.diskMax)
	if a.p.w.rng.process.IntN(100) == 0 {
		took *= 10
	}
	end := max(a.p.w.now, h.stalledUntil) + int64(took)
	a.p.after(time.Duration(end-a.p.w.now), a.endFunc)
}

// end performs the write, unless the disk is stalled, and handles its result.
func (a *writer) end() {
	if until := a.p.h.stalledUntil; until > a.p.w.now {
		a.p.after(time.Duration(until-a.p.w.now), a.end)
		return
	}
	if a.p.h.dies(a) {
		return
	}
	err := a.write()
	a.startedAt = -1
	a.waiting = errors.Is(err, wal.ErrDiskFull)
	a.p.node.SetWaitingForSpace(a.waiting)
	switch {
	case a.waiting:
		a.p.after(a.p.tickPeriod(), func() {
			a.maintain()
			if a.p.failed == nil {
				a.begin()
			}
		})
	case err != nil:
		a.queue = nil
		a.drive.Drop()
		a.p.Fail(err)
	default:
		a.deliver()
	}
}

func (a *writer) deliver() {
	a.delivers = true
	a.drive.Deliver()
	a.delivers, a.batch = false, nil
	a.p.checkAll()
	a.kick()
}

// attempt performs a write whose process crashes before acknowledging it.
func (a *writer) attempt() { _ = a.write() }

func (a *writer) write() error {
	h := a.p.h
	h.inFlight = a.batch
	if err := a.p.node.WAL().Append(a.updates, true); err != nil {
		return err
	}
	h.files.appended()
	h.promiseBatch(a.batch)
	h.inFlight = nil
	return nil
}

// drain flushes the queued appends and the commit indexes when the node closes.
func (a *writer) drain() {
	if a.startedAt >= 0 && a.write() != nil {
		return // the log has failed, or the disk is full and a closing node does not wait
	}
	for len(a.queue) > 0 {
		a.collect()
		if len(a.updates) > 0 && a.write() != nil {
			return
		}
	}
	updates := a.p.node.CommitIndexUpdates()
	if len(updates) == 0 {
		return
	}
	if err := a.p.node.WAL().Append(updates, true); err != nil {
		a.p.w.trace.say("n%d: commit index not written at the end: %v", a.p.h.id, err)
		return
	}
	a.p.h.promise(updates)
}

func (a *writer) maintain() {
	work := a.work
	a.work = nil
	for _, do := range work {
		do()
	}
	for _, g := range a.p.groups {
		a.p.h.compacted(g.id, a.p.node.WAL().Group(g.id).Mark().Index)
	}
}

// respondEarly implements the mutants that send responses before the fsync.
func (a *writer) respondEarly() {
	if !a.p.w.is(respondBeforeSync) && !a.p.w.is(countBeforeSync) {
		return
	}
	for _, r := range a.batch {
		if r.Append == nil {
			continue
		}
		g, isOwn := a.p.group(r.Driver.ID), func(m *pb.Message) bool { return m.GetTo() == a.p.id }
		if a.p.w.is(respondBeforeSync) {
			others := slices.DeleteFunc(slices.Clone(r.Append.Responses), isOwn)
			for _, m := range others {
				a.p.SendRaft(m.GetTo(), g.id, []*pb.Message{m})
			}
			r.Append.Responses = slices.DeleteFunc(r.Append.Responses, func(m *pb.Message) bool { return !isOwn(m) })
			continue
		}
		for _, m := range r.Append.Responses {
			if isOwn(m) && m.GetType() == pb.MsgAppResp {
				g.Post(drive.Event{Kind: drive.EventUrgentAck, Messages: []*pb.Message{m}})
			}
		}
	}
}
