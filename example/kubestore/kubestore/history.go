package kubestore

import "github.com/connectraft/connect/statemachine"

// List and Compact return these errors for a revision outside the history.
var (
	ErrCompacted = statemachine.NewError("COMPACTED", "the revision has been compacted")
	ErrFuture    = statemachine.NewError("FUTURE", "the revision does not exist yet")
)

// budget limits the records that one command visits, so that it cannot delay the others for long.
type budget struct{ records, bytes int }

func newBudget(scale int) budget { return budget{records: scale * 1000, bytes: scale << 20} }

func (b *budget) spend(bytes int) {
	b.records--
	b.bytes -= bytes
}

func (b *budget) exhausted() bool { return b.records <= 0 || b.bytes <= 0 }

// ListArgs selects the keys with From <= key < To. If To is empty, the range has no end.
type ListArgs struct {
	From, To string
	// Revision is 0 for the current revision, and Limit is 0 for as many items as fit in a page.
	Revision, Limit int64
	// KeysOnly omits the values, and CountOnly omits the items.
	KeysOnly, CountOnly bool
}

// Item is a key with its record.
type Item struct {
	Key    string
	Record Record
}

// Page is a part of a range. It may be empty even if the range continues.
type Page struct {
	Items []Item
	// Count is the number of keys in the page, and Revision is the store's current revision.
	Count, Revision int64
	// Next is the From of the next page. It is empty if the end of the range or the limit was reached.
	Next string
}

func (s *State) list(a ListArgs) (Page, error) {
	page := Page{Revision: s.revision()}
	if a.Revision <= 0 {
		a.Revision = page.Revision
	} else if err := s.checkRevision(a.Revision); err != nil {
		return Page{}, err
	}
	keys := s.Keys.Range(a.From, a.To)
	if a.To == "" {
		keys = s.Keys.From(a.From)
	}
	work := newBudget(1)
	if a.CountOnly {
		work = newBudget(16) // counting is cheap, and kine counts the rest of the range for each page of a list
	}
	for key, record := range keys {
		if work.exhausted() {
			page.Next = key
			break
		}
		work.spend(len(key) + len(record.Value))
		if record.Modified > a.Revision {
			record = s.pastRecord(key, a.Revision)
			work.spend(len(record.Value))
		}
		if !record.Exists() {
			continue
		}
		if a.KeysOnly {
			record.Value = ""
		}
		if !a.CountOnly {
			page.Items = append(page.Items, Item{key, record})
		}
		page.Count++
		if page.Count == a.Limit {
			break
		}
	}
	return page, nil
}

// pastRecord returns the record at a revision, for a key that has changed since. If the key existed then, its next change holds
// that record.
func (s *State) pastRecord(key string, revision int64) Record {
	later := s.Replaced.Range(statemachine.NewKey(key, revision+1), statemachine.NewKey(key).End())
	if _, next, ok := statemachine.First(later); ok {
		if change, _ := s.Changes.Get(topic, offsetOf(next)); change.Old.Modified <= revision {
			return change.Old
		}
	}
	return Record{}
}

func (s *State) checkRevision(revision int64) error {
	switch {
	case revision < s.Compacted:
		return ErrCompacted
	case revision > s.revision():
		return ErrFuture
	}
	return nil
}

// minChanges is how many recent changes the feed always keeps. Without them, compacting the current revision would cancel
// watchers that are about to read it.
const minChanges = 64

// compact discards a part of the history before a revision. The caller repeats it until Summary.Compacted reaches the revision.
func (s *State) compact(_ statemachine.Meta, revision int64) (Summary, error) {
	if err := s.checkRevision(revision); err != nil {
		return Summary{}, err
	}
	work := newBudget(1)
	for s.Compacted < revision && !work.exhausted() {
		s.Compacted++
		c, _ := s.Changes.Get(topic, offsetOf(s.Compacted))
		work.spend(len(c.Old.Value) + len(c.New.Value))
		s.Replaced.Delete(statemachine.NewKey(c.Key, s.Compacted))
		if !c.New.Exists() && s.Keys.At(c.Key).Modified == s.Compacted {
			s.Keys.Delete(c.Key)
		}
	}
	if through := min(s.Compacted, s.revision()-minChanges); through > 1 {
		s.Changes.Trim(topic, offsetOf(through))
	}
	return s.status(struct{}{})
}
