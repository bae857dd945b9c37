package main

import (
	"cmp"
	"math"
	"sort"
	"strconv"
	"strings"

	"github.com/tidwall/btree"

	"github.com/connectraft/connect/example/kv/internal/script"
	"github.com/connectraft/connect/example/kv/internal/sorted"
)

// sortedSet is a Redis sorted set, ordered by score and then by member.
type sortedSet struct {
	collectionMeta
	scores sorted.Map[string, float64]
	order  *btree.BTreeG[scored] // allocated on first use
}

type scored struct {
	score  float64
	member string
}

func isLower(a, b scored) bool {
	return cmp.Or(cmp.Compare(a.score, b.score), cmp.Compare(a.member, b.member)) < 0
}

func (*sortedSet) kind() kind        { return sortedSetKind }
func (s *sortedSet) size() int       { return s.scores.Len() }
func (*sortedSet) empty() collection { return new(sortedSet) }

func (s *sortedSet) copy() collection {
	c := &sortedSet{collectionMeta: s.collectionMeta, scores: *s.scores.Copy()}
	if s.order != nil {
		c.order = s.order.Copy()
	}
	return c
}

// set stores a member's score, normalizing -0 to 0.
func (s *sortedSet) set(member string, score float64) { s.setSigned(member, score+0) }

// setSigned is like set but preserves -0, which scripts can observe in Redis.
func (s *sortedSet) setSigned(member string, score float64) {
	if s.order == nil {
		s.order = newTree(isLower)
	}
	if before, exists := s.scores.Set(member, score); exists {
		s.order.Delete(scored{before, member})
	}
	s.order.Set(scored{score, member})
	s.changes++
}

// isCompact reports whether Redis would by default use its listpack encoding for s. That encoding drops the sign of -0 and formats
// integers without an exponent.
func (s *sortedSet) isCompact() bool {
	const membersMax, bytesMax = 128, 64
	compact := s.size() <= membersMax
	s.scores.Scan(func(member string, _ float64) bool {
		compact = compact && len(member) <= bytesMax
		return compact
	})
	return compact
}

func (s *sortedSet) remove(member string) bool {
	score, exists := s.scores.Delete(member)
	if exists {
		s.order.Delete(scored{score, member})
		s.countRemoval()
	}
	return exists
}

func (s *sortedSet) at(rank int) scored {
	e, _ := s.order.GetAt(rank)
	return e
}

// rankOf returns the number of members that satisfy isBefore. They must form a prefix of the set.
func (s *sortedSet) rankOf(isBefore func(scored) bool) int {
	return sort.Search(s.size(), func(i int) bool { return !isBefore(s.at(i)) })
}

// ranks is a range of a sorted set: the members with ranks [from, to).
type ranks struct{ from, to int }

func (r ranks) size() int { return max(0, r.to-r.from) }

// each calls f for each member in r, until f returns false.
func (s *sortedSet) each(r ranks, isReversed bool, f func(scored) bool) {
	left := r.size()
	if left == 0 {
		return
	}
	visit := func(e scored) bool {
		left--
		return f(e) && left > 0
	}
	if isReversed {
		s.order.Descend(s.at(r.to-1), visit)
	} else {
		s.order.Ascend(s.at(r.from), visit)
	}
}

func (s *sortedSet) write(out *writer) {
	out.uvarint(uint64(s.size()))
	s.scores.Scan(func(member string, score float64) bool {
		out.text(member)
		out.uvarint(math.Float64bits(score))
		return out.err == nil
	})
}

func (s *sortedSet) read(in *reader) {
	for count := in.uvarint(); count > 0 && in.err == nil; count-- {
		member := in.text()
		s.setSigned(member, math.Float64frombits(in.uvarint()))
	}
}

func (a *arrayBuilder) addScored(e scored, withScore bool) bool {
	fits := a.add(e.member)
	if withScore {
		a.items = append(a.items, e.score)
	}
	return fits
}

// scoreText formats a score as a string. For scripts, the format matches Redis exactly.
func (r *request) scoreText(score float64, isCompact bool) string {
	if r.inScript {
		if size := math.Abs(score); 1e17 <= size && size <= 1<<62 && isCompact {
			return strconv.FormatInt(int64(score), 10)
		}
		return script.FormatDouble(score)
	}
	text := strconv.FormatFloat(score, 'f', -1, 64)
	if math.IsInf(score, 0) {
		return strings.ToLower(strings.TrimPrefix(text, "+"))
	}
	return text
}
