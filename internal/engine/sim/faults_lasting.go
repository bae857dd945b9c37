package sim

import (
	"slices"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/raft/drive"
)

// lasting is a permanent fault of a minority while a quorum is healthy. The quorum must go on without
// the minority, even if the leader was in it.
type lasting int

const (
	whole         lasting = iota
	lastingCrash          // it does not start again
	lastingMute           // no other node hears it
	lastingDeaf           // it hears no other node
	lastingCutOff         // both
	lastingStall          // syncs never return
	lastingFull           // its disk has no room
	lastingHang           // its state machines never return
	lastingKinds
)

func (l lasting) String() string {
	return [...]string{"whole", "down", "mute", "deaf", "cut off", "with a disk that hangs", "with a full disk",
		"with state machines that hang"}[l]
}

// forever is longer than any run.
const forever = time.Hour

// breakRest gives every host outside the core a permanent fault.
func (w *world) breakRest(core []*host) {
	for i := range w.net.cut {
		clear(w.net.cut[i])
		clear(w.net.clog[i])
	}
	for _, h := range w.hosts {
		if slices.Contains(core, h) {
			continue
		}
		h.broken = 1 + lasting(w.rng.check.IntN(int(lastingKinds)-1))
		w.trace.note("broken", h.id, 0, uint64(h.broken))
		switch h.broken {
		case lastingCrash:
			h.crash(true)
			h.permanent = true
		case lastingStall:
			h.stalledUntil = w.now + int64(forever)
		case lastingFull:
			h.disk.SetLimit(h.disk.Used())
		case lastingHang: // see group.applyAll
		default:
			for _, other := range w.hosts {
				if h.broken != lastingDeaf {
					w.net.cut[h.id][other.id] = 1
				}
				if h.broken != lastingMute {
					w.net.cut[other.id][h.id] = 1
				}
			}
		}
	}
}

// mend undoes what breakRest has done to the host, except to its connections. A process that hangs has
// to be killed.
func (h *host) mend() {
	if h.broken == lastingStall || h.broken == lastingHang {
		h.crash(false)
	}
	h.broken = whole
}

// removeRest returns a condition: no group has a member outside the core. The operator requests the
// removals until that holds, except where too few intact disks would remain. A leader that is to be
// removed transfers its leadership first.
func (w *world) removeRest(core []*host) func() string {
	stays := func(id uint64) bool { return slices.Contains(core, w.host(id)) }
	return func() (why string) {
		for _, o := range w.oracle.groups {
			s := o.now().state
			if len(s.GetVotersOutgoing()) > 0 {
				why = "group " + idString(o.id) + " stays in a joint configuration"
				continue
			}
			var steps []*pb.ConfChangeSingle
			for _, id := range drive.AllIDs(s) {
				if !stays(id) {
					steps = append(steps, single(pb.ConfChangeRemoveNode, id))
				}
			}
			if len(steps) == 0 || !w.ask(o, steps, o.now().index, w.rng.check) {
				continue
			}
			why = "group " + idString(o.id) + " still has members that are broken"
			if g := w.someGroup(o.id, w.rng.check); g.leads() && !stays(g.p.h.id) {
				mayLead := func(id uint64) bool { return stays(id) && !w.isOutvoted(id, o.id) }
				g.requestTransfer(s.GetVoters()[slices.IndexFunc(s.GetVoters(), mayLead)])
			}
		}
		return why
	}
}
