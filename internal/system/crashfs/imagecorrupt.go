package crashfs

import (
	"fmt"
	"maps"
	"slices"
)

// staleSourcesMax bounds how many files are tried as a source of stale bytes.
const staleSourcesMax = 6

// zero emits images in which pending writes have grown their files but the bytes are lost: those of the newest
// write, and those of all writes.
func (g *imageGenerator) zero(pending []*Op) {
	last := lastWrite(pending)
	if last < 0 {
		return
	}
	sized := make([]*Op, len(pending))
	grows := false
	for i, op := range pending {
		sized[i] = op
		if op.Kind == OpWrite {
			resized := *op
			resized.Kind, resized.Size, resized.Data = OpPreallocate, op.endOffset(), nil
			sized[i] = &resized
			grows = grows || op.endOffset() > g.disk.inodes[op.inode].durable.data.size
		}
	}
	if !grows {
		return
	}
	op := pending[last]
	g.emit(ClassZero, replaced(pending, last, sized[last]), func() string {
		return fmt.Sprintf("bytes of %v", op)
	})
	g.emit(ClassZero, sized, func() string { return "bytes of every write" })
}

// stale emits images with old bytes in place of the newest write: of all of it, or of all but its first sector.
func (g *imageGenerator) stale(pending []*Op) {
	last := lastWrite(pending)
	if last < 0 {
		return
	}
	op := pending[last]
	first := sectorsOf(op, g.policy.SectorBytes)[0]
	for source, bytes := range g.staleSources(op) {
		emit := func(data []byte, keeps string) {
			kept := replaced(pending, last, rewritten(op, data, op.Offset))
			g.emit(ClassStale, kept, func() string {
				return fmt.Sprintf("%v has bytes of source %d%s", op, source, keeps)
			})
		}
		emit(bytes, "")
		if n := len(first.Data); n < len(bytes) {
			emit(slices.Concat(first.Data, bytes[n:]), " after its first sector")
		}
	}
}

// staleSources returns candidates for the old bytes: those of removed and other files at the offset of the
// write, and earlier ones of its own file. Candidates that are all zero are left out.
func (g *imageGenerator) staleSources(op *Op) [][]byte {
	var sources [][]byte
	add := func(data *content, off int64) {
		bytes := make([]byte, len(op.Data))
		if off < 0 || len(sources) == staleSourcesMax {
			return
		}
		if data.readAt(bytes, off) > 0 && !allZero(bytes) {
			sources = append(sources, bytes)
		}
	}
	for i := range g.disk.removedFiles {
		add(&g.disk.removedFiles[i], op.Offset)
	}
	own := &g.disk.inodes[op.inode].live.data
	for back := range int64(2) {
		add(own, op.Offset-(back+1)*int64(g.policy.SectorBytes))
	}
	add(own, op.Offset-int64(len(op.Data)))
	for _, id := range slices.Sorted(maps.Keys(g.disk.inodes)) {
		if n := g.disk.inodes[id]; !n.isDir && id != op.inode && n.live.links > 0 {
			add(&n.live.data, op.Offset)
		}
	}
	return sources
}

// garbage emits images in which the first, middle or last sector of the newest write holds noise or zeros, with
// and without the write's other sectors.
func (g *imageGenerator) garbage(pending []*Op) {
	last := lastWrite(pending)
	if last < 0 {
		return
	}
	op := pending[last]
	sectors := sectorsOf(op, g.policy.SectorBytes)
	indexes := []int{0, len(sectors) / 2, len(sectors) - 1}
	for _, i := range slices.Compact(indexes) {
		noise := rewritten(op, g.noise(len(sectors[i].Data)), sectors[i].Offset)
		zeros := rewritten(op, make([]byte, len(sectors[i].Data)), sectors[i].Offset)
		detail := func() string { return fmt.Sprintf("%v in sector %d", op, i) }
		g.emit(ClassGarbage, replaced(pending, last, op, noise), detail)
		g.emit(ClassGarbage, replaced(pending, last, noise), detail)
		g.emit(ClassGarbage, replaced(pending, last, op, zeros), detail)
	}
}

func (g *imageGenerator) noise(n int) []byte {
	bytes := make([]byte, n)
	for i := range bytes {
		bytes[i] = byte(g.rng.Uint32())
	}
	return bytes
}

// sharedSector emits images with noise in the whole sector in which the newest write begins, including the
// durable bytes before the write.
func (g *imageGenerator) sharedSector(pending []*Op) {
	last := lastWrite(pending)
	if last < 0 || g.stopped {
		return
	}
	op := pending[last]
	sector := int64(g.policy.SectorBytes)
	from := op.Offset / sector * sector
	if from == op.Offset {
		return
	}
	spoilt := rewritten(op, g.noise(int(sector)), from)
	for _, kept := range [][]*Op{{spoilt}, replaced(pending, last, op, spoilt)} {
		image := Image{
			FS: newMem(g.disk.crash(kept)), Class: ClassSharedSector,
			Lost:   &LostRange{Name: op.Name, From: from, To: op.Offset},
			detail: func() string { return op.String() },
		}
		if g.stopped = !g.yield(image); g.stopped {
			return
		}
	}
}
