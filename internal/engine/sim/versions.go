package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// This file simulates two releases in one cluster, by inventing the entry and snapshot encoders that a later release might have.
// The present release reads their output with its real code, and must reject it with an error that names the format.

// release is the version that a host runs. It changes only at a restart.
type release int

const (
	present    release = iota // reads and writes the present formats
	readsNext                 // reads the next ones too
	writesNext                // and writes them
)

// rollout is how a cluster gets from one release to the next.
type rollout int

const (
	noRollout   rollout = iota
	readFirst           // no node writes what another one cannot read yet
	writeAtOnce         // the next release writes its formats while the present one still runs
)

const (
	presentEntry, nextEntry = 2, 3
	nextSnapshot            = 4 // differs from nextEntry, so that refusesNext can tell the errors apart
	// newestSnapshot is the newest format that the present release reads.
	newestSnapshot = 2
)

// toNextEntry converts the payload of an entry to the next format, in which the clock is big endian. A
// reader that mistakes it for the present format finds the right commands, but a wrong time.
func toNextEntry(data []byte) []byte { return reformat(data, presentEntry, nextEntry) }

func toPresentEntry(e *pb.Entry) *pb.Entry {
	if e.GetType() != pb.EntryNormal || len(e.GetData()) == 0 || e.GetData()[0] != nextEntry {
		return e
	}
	return &pb.Entry{Type: e.Type, Index: e.Index, Term: e.Term,
		Data: reformat(e.GetData(), nextEntry, presentEntry)}
}

func reformat(data []byte, from, to byte) []byte {
	if len(data) == 0 || data[0] != from {
		return data
	}
	data = slices.Clone(data)
	data[0] = to
	slices.Reverse(data[1:9])
	return data
}

// toNextSnapshot puts a header in front of a snapshot.
func toNextSnapshot(body []byte) []byte {
	return slices.Concat([]byte{nextSnapshot, 0, 0, 0, 0}, body)
}

func toPresentSnapshot(body []byte) []byte {
	if body[0] != nextSnapshot {
		return body
	}
	return body[5:]
}

// writeNext converts a leader's new entries to the next format, if its release writes that. Only the
// leader of a term creates entries of that term, and raft sends the same entries that it appends.
func (g *group) writeNext(entries []*pb.Entry) {
	core := g.drive.Core()
	if g.p.h.release < writesNext || core == nil {
		return
	}
	s := core.Status()
	if s.Role != raft.StateLeader {
		return
	}
	for _, e := range entries {
		if e.GetTerm() == s.Term && e.GetType() == pb.EntryNormal {
			e.Data = toNextEntry(e.GetData())
		}
	}
}

// entry is an entry as the release of the host reads it.
func (h *host) entry(e *pb.Entry) *pb.Entry {
	if h.release < readsNext {
		return e
	}
	return toPresentEntry(e)
}

// body is that of a snapshot as the release of the host reads it.
func (h *host) body(s *snapshot) []byte {
	if h.release < readsNext {
		return s.body
	}
	return toPresentSnapshot(s.body)
}

func (h *host) writeBody(body []byte) []byte {
	if h.release < writesNext {
		return body
	}
	return toNextSnapshot(body)
}

// refusesNext reports whether an error is the expected refusal: the present release has met data of the
// next one, and says so.
func (h *host) refusesNext(err error) bool {
	if h.w.plan.config.rollout != writeAtOnce || h.release != present {
		return false
	}
	for i, formats := range [...][2]int{{nextEntry, presentEntry}, {nextSnapshot, newestSnapshot}} {
		if strings.Contains(err.Error(), fmt.Sprintf("format %d, this version reads format %d: "+
			"written by a different version of Connect", formats[0], formats[1])) {
			h.w.stats.rejected[i]++
			h.note("refuses the next format", uint64(formats[0]))
			return true
		}
	}
	return false
}

// drawReleases has some hosts begin with the next release.
func (w *world) drawReleases() {
	if w.plan.config.rollout == noRollout {
		return
	}
	for _, h := range w.hosts {
		if w.rng.process.IntN(3) == 0 {
			h.upgrade()
		}
	}
}

// upgrade gives a host that is down the next release, if it is time for it.
func (h *host) upgrade() {
	behind := func(other *host) bool { return other.release == present && !other.lost }
	switch {
	case h.w.plan.config.rollout == noRollout || h.id == h.w.plan.config.laggard && !h.w.healed:
	case h.w.plan.config.rollout == writeAtOnce:
		h.release = writesNext
	case h.release == present:
		h.release = readsNext
	case !slices.ContainsFunc(h.w.hosts, behind):
		h.release = writesNext
	}
}

// injectUpgrade restarts a node with the next release.
func (h *host) injectUpgrade(lasts time.Duration, r *rand.Rand) {
	if r.IntN(4) == 0 {
		h.crash(false)
	} else {
		h.stop()
	}
	if h.proc == nil {
		h.upgrade()
		h.note("release", uint64(h.release))
	}
	h.start(lasts / 4)
}

// finishUpgrade leaves no node with a release that cannot read what is written.
func (h *host) finishUpgrade() {
	if h.w.plan.config.rollout == noRollout || h.release != present {
		return
	}
	h.crash(false)
	h.upgrade()
}
