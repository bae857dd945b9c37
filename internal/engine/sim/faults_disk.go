package sim

import (
	"math/rand/v2"
	"os"
	"path"

	"github.com/connectraft/connect/internal/system/crashfs"
)

func (w *world) injectDisk(f fault, h *host, r *rand.Rand) {
	disk := h.disk
	switch f.kind {
	case faultRead:
		if !h.mayWeaken() {
			return // a log that fails a read while it opens takes that for damage
		}
		h.markDegraded()
		do := choose(r, crashfs.Effect{Err: crashfs.ErrIO},
			crashfs.Effect{FlipBit: true, FlipBitAt: r.IntN(1 << 20)})
		remove := disk.Inject(crashfs.Fault{Ops: crashfs.OpRead, Nth: 1 + r.IntN(20), Times: 1 + r.IntN(2),
			Do: do})
		h.misread = true
		h.disarm = append(h.disarm, remove)
		if do.FlipBit {
			h.misreads = append(h.misreads, remove)
		}
		w.after(f.lasts, remove)
	case faultStall:
		h.stalledUntil = max(h.stalledUntil, w.now+int64(f.lasts))
	case faultFull:
		disk.SetLimit(disk.Used() + r.Int64N(8<<10))
		w.after(f.lasts, h.giveRoom)
	case faultIO:
		ops := choose(r, crashfs.OpWrite, crashfs.OpSyncData|crashfs.OpSync, crashfs.OpSyncDir, crashfs.OpCreate,
			crashfs.OpRename, crashfs.OpPreallocate)
		remove := disk.Inject(crashfs.Fault{Ops: ops, Nth: 1 + r.IntN(3),
			Do: crashfs.Effect{Err: crashfs.ErrIO, Short: r.IntN(100)}})
		h.disarm = append(h.disarm, remove)
		w.after(f.lasts, remove)
	case faultLie:
		remove := disk.Inject(crashfs.Fault{Ops: crashfs.OpSyncData | crashfs.OpSync, Nth: 1 + r.IntN(3),
			Do: crashfs.SyncFailsOnce()})
		h.disarm = append(h.disarm, remove)
		w.after(f.lasts, remove)
	}
}

// giveRoom ends a full disk, also on the host's own disk while it has a foreign one.
func (h *host) giveRoom() {
	h.disk.SetLimit(0)
	if h.foreign {
		h.own.SetLimit(0)
	}
}

// swapDisk gives a stopped node the disk of a node of another cluster. The node must refuse it, and then
// gets its own back.
func (h *host) swapDisk() {
	if h.proc != nil || h.foreign {
		return
	}
	other := h.newDirectory()
	h.createLog(other, "other", h.w.initialStates(9, h.id)...)
	h.own, h.disk, h.foreign = h.disk, other.disk, true
	h.files.FS = h.disk
	h.note("foreign disk")
}

// putBack undoes swapDisk.
func (h *host) putBack() {
	h.disk, h.own, h.foreign = h.own, nil, false
	h.files.FS = h.disk
	h.note("own disk")
}

// cluster is the id of the cluster that the node believes it belongs to.
func (h *host) cluster() string {
	if h.foreign && h.w.is(anyCluster) {
		return "other"
	}
	return "sim"
}

// flip damages the log of a node that is down, at a place that later appends have confirmed.
func (h *host) flip(r *rand.Rand) {
	if h.proc != nil || h.foreign || !h.mayWeaken() {
		return
	}
	if r.IntN(4) == 0 {
		h.cutShort(r)
		return
	}
	name, at, ok := h.files.confirmed(r.IntN)
	if !ok {
		return
	}
	h.disarmAll()
	file, err := h.disk.OpenFile(name, os.O_RDWR)
	if err != nil {
		return
	}
	b := make([]byte, 1)
	if _, err := file.ReadAt(b, at); err == nil {
		b[0] ^= 1 << r.IntN(8)
		if _, err := file.WriteAt(b, at); err == nil && file.Sync() == nil {
			h.hadBitFlip = true
			h.markDegraded()
			h.note("flip", hashString(name), uint64(at))
			h.w.trace.say("n%d bit flipped in %s at %d", h.id, name, at)
		}
	}
	file.Close()
	h.disk.Kill()
}

// cutShort truncates the last written file of a stopped node's log, and may remove a superblock, which
// could reveal how much is missing.
func (h *host) cutShort(r *rand.Rand) {
	n := len(h.files.writes)
	if n == 0 || !h.files.exists(h.files.writes[n-1].name) {
		return
	}
	h.disarmAll()
	name := h.files.writes[n-1].name
	file, err := h.disk.OpenFile(name, os.O_RDWR)
	if err != nil {
		return
	}
	if size, err := file.Size(); err == nil && size > 0 {
		if size = r.Int64N(size); file.Truncate(size) == nil && file.Sync() == nil {
			h.hadBitFlip = true
			h.markDegraded()
			h.note("cut short", hashString(name), uint64(size))
			h.w.trace.say("n%d %s cut short at %d", h.id, name, size)
		}
	}
	file.Close()
	if h.hadBitFlip && r.IntN(2) == 0 {
		superblock := path.Join(path.Dir(name), choose(r, "superblock.a", "superblock.b"))
		if h.disk.Remove(superblock) == nil && h.disk.SyncDir(path.Dir(name)) == nil {
			h.note("superblock removed", hashString(superblock))
		}
	}
	h.disk.Kill()
}

// rot damages the newest snapshot of each group, or all its snapshots: then nothing precedes the log,
// and a peer must help.
func (h *host) rot(r *rand.Rand) {
	for id := uint64(1); id <= uint64(h.w.plan.config.groups); id++ {
		list, base := h.snaps.list(id), h.view(id).base
		older := len(list) > 1 && !list[1].corrupt && base <= list[1].Index
		switch r.IntN(4) {
		case 0, 1:
			if older {
				list[0].corrupt = true
				h.note("rot", id, list[0].Index)
			}
		case 2:
			if base > 1 && !h.foreign && h.mayWeaken() {
				for _, s := range list {
					s.corrupt = true
				}
				if s := h.states[id]; s != nil {
					s.corrupt = true
				}
				h.lacksSnapshot[id] = true
				h.note("all rot", id, base)
			}
		}
	}
}
