package crashfs

import (
	"maps"
	"slices"
)

// rootID is the inode of the root directory.
const rootID = 1

// removedFilesMax bounds how many removed files are remembered as a source of stale bytes.
const removedFilesMax = 4

// disk is the model below Mem: the durable state, the live state that the running system sees, and the ordered
// operations between the two. It knows no paths, handles, locks or faults.
//
// Invariant: the live state is the durable state with all pending operations applied in order. The exception is
// bytes that a failed sync has dropped (opDrop): they stay visible until the crash.
type disk struct {
	inodes map[uint64]*inode
	nextID uint64
	seq    uint64
	// pending holds the data and entry operations since the last sync that covered them, in order.
	pending []*Op
	// removedFiles holds the content of the files that were removed last, the oldest first.
	removedFiles []content
}

// inode is a file or a directory.
type inode struct {
	id            uint64
	isDir         bool
	durable, live inodeState
	// handles counts the open files of a Mem. entryRefs counts the pending directory operations on this inode;
	// see reachable.
	handles, entryRefs int
}

// inodeState is the durable or the live state of an inode. A file has data, a directory has names. links counts
// the names of the inode itself.
type inodeState struct {
	data  content
	names map[string]uint64
	links int
}

func (b *inodeState) clone() inodeState {
	return inodeState{data: b.data.clone(), names: maps.Clone(b.names), links: b.links}
}

func newDisk() *disk {
	root := newInode(rootID, true)
	root.durable.links, root.live.links = 1, 1
	return &disk{inodes: map[uint64]*inode{rootID: root}, nextID: rootID + 1}
}

func newInode(id uint64, isDir bool) *inode {
	n := &inode{id: id, isDir: isDir}
	if isDir {
		n.durable.names, n.live.names = map[string]uint64{}, map[string]uint64{}
	}
	return n
}

// apply performs an operation that the caller has validated. It ignores an operation on an inode that was
// pruned.
func (d *disk) apply(op *Op) {
	d.seq++
	op.seq = d.seq
	if op.Kind&(OpCreate|OpMkdir) != 0 {
		d.inodes[op.inode] = newInode(op.inode, op.Kind == OpMkdir)
		d.nextID = max(d.nextID, op.inode+1)
	}
	if d.inodes[op.inode] == nil {
		return
	}
	if op.Kind == OpRemove && !d.inodes[op.inode].isDir {
		d.rememberRemoved(&d.inodes[op.inode].live.data)
	}
	if op.Kind&(opData|opEntry|OpMkdir) != 0 {
		applyTo(d.inodes, op, liveState)
	}
	switch op.Kind {
	case OpMkdir:
		applyTo(d.inodes, op, durableState)
	case OpSyncData, OpSync:
		d.makeDurable(func(p *Op) bool { return p.Kind&opData != 0 && p.inode == op.inode })
	case OpSyncDir:
		d.syncDir(op.inode)
	case opDrop:
		d.dropPending(op.inode)
	default:
		d.addPending(op)
	}
}

func (d *disk) addPending(op *Op) {
	n := d.inodes[op.inode]
	if op.Kind&opEntry != 0 {
		n.entryRefs++
	}
	if n.reachable() {
		d.pending = append(d.pending, op)
	}
}

// reachable reports whether the inode can still have a name after a crash.
func (n *inode) reachable() bool {
	return n.live.links > 0 || n.durable.links > 0 || n.entryRefs > 0
}

func liveState(n *inode) *inodeState    { return &n.live }
func durableState(n *inode) *inodeState { return &n.durable }

// applyTo applies a data or directory operation to the durable or the live state. A crash may have lost the
// operations that a directory operation depends on; it then does as much as still applies.
func applyTo(inodes map[uint64]*inode, op *Op, state func(*inode) *inodeState) {
	n := inodes[op.inode]
	if n == nil {
		return
	}
	data := &state(n).data
	switch op.Kind {
	case OpWrite:
		data.writeAt(op.Data, op.Offset)
	case OpTruncate:
		data.truncate(op.Size)
	case OpPreallocate:
		data.extend(op.Size)
	case OpCreate, OpMkdir:
		setName(inodes, op.dir, op.base, op.inode, state)
	case OpRemove:
		dropName(inodes, op.dir, op.base, op.inode, state)
	case OpRename:
		dropName(inodes, op.dir, op.base, op.inode, state)
		setName(inodes, op.newDir, op.newBase, op.inode, state)
	}
}

func setName(
	inodes map[uint64]*inode, dir uint64, base string, id uint64,
	state func(*inode) *inodeState,
) {
	parent := inodes[dir]
	if parent == nil {
		return
	}
	names := state(parent).names
	if old := inodes[names[base]]; old != nil {
		state(old).links--
	}
	names[base] = id
	state(inodes[id]).links++
}

// dropName removes a name if it still leads to the inode.
func dropName(
	inodes map[uint64]*inode, dir uint64, base string, id uint64,
	state func(*inode) *inodeState,
) {
	parent := inodes[dir]
	if parent == nil || state(parent).names[base] != id {
		return
	}
	delete(state(parent).names, base)
	state(inodes[id]).links--
}

// makeDurable makes the chosen pending operations durable, in order.
func (d *disk) makeDurable(chosen func(*Op) bool) {
	d.pending = slices.DeleteFunc(d.pending, func(op *Op) bool {
		if !chosen(op) {
			return false
		}
		applyTo(d.inodes, op, durableState)
		if op.Kind&opEntry != 0 {
			d.inodes[op.inode].entryRefs--
		}
		return true
	})
}

// syncDir makes the pending operations on a directory's names durable. A rename between two directories is one
// operation, so the older operations of the other directory become durable with it. Otherwise an old name could
// come back later.
func (d *disk) syncDir(dir uint64) {
	const all = ^uint64(0)
	upTo := map[uint64]uint64{dir: all}
	chosen := map[*Op]bool{}
	for _, op := range slices.Backward(d.pending) {
		if op.Kind&opEntry == 0 || op.seq > max(upTo[op.dir], upTo[op.newDir]) {
			continue
		}
		chosen[op] = true
		upTo[op.dir] = max(upTo[op.dir], op.seq)
		if op.Kind == OpRename {
			upTo[op.newDir] = max(upTo[op.newDir], op.seq)
		}
	}
	d.makeDurable(func(op *Op) bool { return chosen[op] })
	d.prune()
}

// dropPending drops the pending bytes of a file without making them durable.
func (d *disk) dropPending(id uint64) {
	d.pending = slices.DeleteFunc(d.pending, func(op *Op) bool {
		return op.Kind&opData != 0 && op.inode == id
	})
}

// prune drops the pending operations of unreachable inodes, and the inodes themselves unless a handle is open.
func (d *disk) prune() {
	d.pending = slices.DeleteFunc(d.pending, func(op *Op) bool {
		return !d.inodes[op.inode].reachable()
	})
	maps.DeleteFunc(d.inodes, func(_ uint64, n *inode) bool {
		return n.handles == 0 && !n.reachable()
	})
}

func (d *disk) rememberRemoved(data *content) {
	if len(d.removedFiles) == removedFilesMax {
		d.removedFiles = slices.Delete(d.removedFiles, 0, 1)
	}
	d.removedFiles = append(d.removedFiles, data.clone())
}

// clone copies the whole model, without handles. The copy shares bytes until one side writes.
func (d *disk) clone() *disk {
	c := &disk{
		inodes: make(map[uint64]*inode, len(d.inodes)), nextID: d.nextID, seq: d.seq,
		pending: slices.Clone(d.pending), removedFiles: slices.Clone(d.removedFiles),
	}
	for id, n := range d.inodes {
		c.inodes[id] = &inode{
			id: id, isDir: n.isDir, entryRefs: n.entryRefs,
			durable: n.durable.clone(), live: n.live.clone(),
		}
	}
	return c
}

// crash returns the disk after a crash that left the durable state plus the given operations.
func (d *disk) crash(kept []*Op) *disk {
	c := &disk{
		inodes: make(map[uint64]*inode, len(d.inodes)), nextID: d.nextID, seq: d.seq,
		removedFiles: slices.Clone(d.removedFiles),
	}
	for id, n := range d.inodes {
		c.inodes[id] = &inode{id: id, isDir: n.isDir, durable: n.durable.clone()}
	}
	for _, op := range kept {
		applyTo(c.inodes, op, durableState)
	}
	for _, n := range c.inodes {
		n.live = n.durable.clone()
	}
	c.prune()
	return c
}

// fingerprint hashes the live tree: paths, sizes and bytes.
func (d *disk) fingerprint(id uint64) uint64 {
	n := d.inodes[id]
	if !n.isDir {
		return n.live.data.fingerprint()
	}
	sum := uint64(fingerprintSeed)
	for _, name := range slices.Sorted(maps.Keys(n.live.names)) {
		sum = mix(mix(sum, hashBytes([]byte(name))), d.fingerprint(n.live.names[name]))
	}
	return sum
}
