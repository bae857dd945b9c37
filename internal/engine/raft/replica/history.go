package replica

import (
	"encoding/binary"
	"slices"
	"sort"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/system/codec"
)

// history has the first known entry of each of the newest terms in the log, in order. It still tells the terms of
// compacted entries. A leader sends it in the context of a MsgSnap, so that a follower can compare its committed
// entries with those that the snapshot replaces; see compareWithLeader.
//
//	uvarint index │ uvarint term │ the same for each further term
type history []position

// historyMax limits the terms in a history; every election can add one.
const historyMax = 64

// readHistory returns the history of the log on disk. It includes the entry before the log's first one, which is the
// last entry of a snapshot, if the log knows its term.
func readHistory(log raft.Storage, last uint64) (h history) {
	first, err := log.FirstIndex()
	if err != nil {
		return nil
	}
	if term, err := log.Term(first - 1); err == nil && term != 0 {
		first--
	}
	for index := last; index >= first && len(h) < historyMax; {
		term, err := log.Term(index)
		if err != nil {
			break
		}
		start := first + uint64(sort.Search(int(index-first), func(i int) bool {
			t, err := log.Term(first + uint64(i))
			return err == nil && t == term
		}))
		h = append(h, position{start, term})
		index = start - 1
	}
	slices.Reverse(h)
	return h
}

// TermAt returns the term of an entry, or 0 if it is unknown. It covers the entries that were compacted since the replica started.
func (r *Replica) TermAt(index uint64) uint64 { return r.terms.at(index) }

// append notes entries that go to the log. They replace everything from the first of them on.
func (h *history) append(entries []*pb.Entry) {
	if len(entries) == 0 {
		return
	}
	list := *h
	for len(list) > 0 && list[len(list)-1].index >= entries[0].GetIndex() {
		list = list[:len(list)-1]
	}
	if list.last() != entries[len(entries)-1].GetTerm() { // terms only rise within a log
		for _, e := range entries {
			if list.last() != e.GetTerm() {
				list = append(list, position{e.GetIndex(), e.GetTerm()})
			}
		}
	}
	*h = slices.Delete(list, 0, max(0, len(list)-historyMax))
}

// last returns the term of the last entry, 0 when it is not known.
func (h history) last() uint64 {
	if len(h) == 0 {
		return 0
	}
	return h[len(h)-1].term
}

// at returns the term of the entry at index, or 0 if it is not known. index must not be beyond the log.
func (h history) at(index uint64) uint64 {
	for _, begin := range slices.Backward(h) {
		if begin.index <= index {
			return begin.term
		}
	}
	return 0
}

// contradicts reports whether this log provably lacks p, and returns the entry that proves it. That is the entry at
// p's index if its term differs. If p is older than the history, it is the first known entry if its term is below
// p's, because terms only rise within a log.
func (h history) contradicts(p position) (proof position, denied bool) {
	if len(h) == 0 {
		return position{}, false
	}
	if p.index < h[0].index {
		return h[0], p.term > h[0].term
	}
	term := h.at(p.index)
	return position{p.index, term}, term != p.term
}

func (h history) encode() []byte {
	b := make([]byte, 0, 8*len(h))
	for _, begin := range h {
		b = binary.AppendUvarint(b, begin.index)
		b = binary.AppendUvarint(b, begin.term)
	}
	return b
}

// decodeHistory decodes a history, up to the first malformed element.
func decodeHistory(b []byte) (h history) {
	r := codec.NewReader(b)
	for len(h) < historyMax && len(r.Rest()) > 0 {
		begin := position{r.Uvarint(), r.Uvarint()}
		if r.Failed() {
			break
		}
		h = append(h, begin)
	}
	return h
}
