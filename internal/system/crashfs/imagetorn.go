package crashfs

import (
	"fmt"
	"maps"
	"slices"
)

// torn tears the newest pending write at every length of tearLengths and into subsets of its sectors, and keeps
// all other operations. Because a disk may reorder pending writes, it also emits half of that write alone, and
// tears each older write in the middle.
func (g *imageGenerator) torn(pending []*Op) {
	last := lastWrite(pending)
	for i := g.firstVaried(pending); i < last; i++ {
		if op := pending[i]; op.Kind == OpWrite {
			g.tear(pending, i, len(op.Data)/2)
		}
	}
	if last < 0 {
		return
	}
	op := pending[last]
	for _, length := range g.tearLengths(op) {
		g.tear(pending, last, length)
	}
	if len(pending) > 1 {
		g.tear(pending[last:last+1], 0, len(op.Data)/2)
	}
	g.tearSectors(pending, last)
}

func (g *imageGenerator) tear(pending []*Op, index, length int) {
	op := pending[index]
	g.emit(ClassTorn, replaced(pending, index, tornWrite(op, length)), func() string {
		return fmt.Sprintf("%v cut at %d", op, length)
	})
}

// pieces splits a write into sectors. Trailing zero sectors form one piece, because it hardly matters how many
// of them are lost.
func (g *imageGenerator) pieces(op *Op) []*Op {
	sectors := sectorsOf(op, g.policy.SectorBytes)
	n := len(sectors)
	for n > 0 && allZero(sectors[n-1].Data) {
		n--
	}
	if n >= len(sectors)-1 {
		return sectors
	}
	at := sectors[n].Offset
	return append(sectors[:n:n], rewritten(op, op.Data[at-op.Offset:], at))
}

func (g *imageGenerator) tearSectors(pending []*Op, index int) {
	op := pending[index]
	sectors := g.pieces(op)
	emit := func(keep func(int) bool) {
		var kept []*Op
		var mask []byte
		for i, sector := range sectors {
			if keep(i) {
				kept, mask = append(kept, sector), append(mask, '1')
			} else {
				mask = append(mask, '0')
			}
		}
		g.emit(ClassTorn, replaced(pending, index, kept...), func() string {
			return fmt.Sprintf("%v sectors %s", op, mask)
		})
	}
	if n := len(sectors); n <= g.policy.SubsetMax {
		for mask := uint64(1); mask+1 < 1<<n; mask++ {
			emit(func(i int) bool { return mask&(1<<i) != 0 })
		}
		return
	}
	for _, i := range []int{0, len(sectors) / 2, len(sectors) - 1} {
		emit(func(j int) bool { return j != i })
	}
	for range g.policy.Samples {
		keep := make([]bool, len(sectors))
		for i := range keep {
			keep[i] = g.rng.IntN(2) == 0
		}
		emit(func(i int) bool { return keep[i] })
	}
}

// tearLengths returns the lengths at which a write is torn: 0, 1, the policy's edges, the sector borders, and
// all but the last byte.
func (g *imageGenerator) tearLengths(op *Op) []int {
	set := map[int]bool{0: true, 1: true, len(op.Data) - 1: true}
	if g.policy.Edges != nil {
		for _, edge := range g.policy.Edges(op) {
			set[edge] = true
		}
	}
	for _, sector := range g.pieces(op) {
		set[int(sector.Offset-op.Offset)] = true
	}
	maps.DeleteFunc(set, func(length int, _ bool) bool { return length < 0 || length >= len(op.Data) })
	lengths := slices.Sorted(maps.Keys(set))
	for len(lengths) > g.policy.CutsMax {
		drop := 2 + g.rng.IntN(len(lengths)-3)
		lengths = slices.Delete(lengths, drop, drop+1)
	}
	return lengths
}
