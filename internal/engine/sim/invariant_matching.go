package sim

// Log Matching (thesis figure 3.2 and section 3.5): two entries with the same index and term are the
// same, and so are all entries before them. This is checked for every entry that any replica ever hands
// to its log, or finds there.

// indexTerm identifies an entry by the two values that should determine it.
type indexTerm struct{ index, term uint64 }

// matched is what was first seen at an index and term.
type matched struct {
	hash      uint64
	priorTerm uint64
}

// checkMatching checks the entries of a view, from first on, against all entries ever seen.
func (o *groupOracle) checkMatching(v *logView, first uint64, node uint64) {
	for index := max(first, v.base+1); index <= v.last(); index++ {
		id, _ := v.at(index)
		prior, ok := v.termAt(index - 1)
		if !ok {
			continue
		}
		m := matched{id.hash, prior}
		seen, ok := o.seen[indexTerm{index, id.term}]
		if !ok {
			o.seen[indexTerm{index, id.term}] = m
		} else if seen != m {
			o.w.violated("log matching",
				"node %d, group %d, entry %d of term %d: %x behind term %d, elsewhere %x behind term %d",
				node, o.id, index, id.term, m.hash, m.priorTerm, seen.hash, seen.priorTerm)
		}
	}
}
