package drive

import (
	"slices"
	"sync/atomic"
	"time"
)

// minReaderRetention is the minimum time for which a request retains entries. It is twice the longest interval of a continuous
// backup, which does not depend on the election timeout.
const minReaderRetention = time.Minute

// logReaders are readers outside the group, such as continuous backups, that poll for new log entries. After each request the
// log keeps the entries after the requested index for a while, within the budget of a pin. Otherwise a few snapshots in quick
// succession could truncate the log, and each reader would have to fetch the whole state again.
type logReaders struct{ list atomic.Pointer[[]logRequest] }

// logRequest is a request for the entries after an index.
type logRequest struct {
	after uint64
	tick  int64
}

// RetainLog makes the log keep the entries after an index for a while, because a reader may ask for them again.
func (s *Snapshots) RetainLog(after uint64) {
	for r := &s.readers; ; {
		before := r.list.Load()
		list := slices.DeleteFunc(s.logRequests(), func(r logRequest) bool { return r.after == after })
		list = append(list, logRequest{after, s.group.Node.Peers.Ticks()})
		if r.list.CompareAndSwap(before, &list) {
			return
		}
	}
}

// logRequests returns the recent requests, whose entries the log still keeps, in a new slice.
func (s *Snapshots) logRequests() []logRequest {
	list := s.readers.list.Load()
	if list == nil {
		return nil
	}
	now, patience := s.group.Node.Peers.Ticks(), max(int64(lostPinTimeouts*s.group.Node.ElectionTicks), int64(minReaderRetention/s.group.Node.Tick))
	return slices.DeleteFunc(slices.Clone(*list), func(r logRequest) bool { return now-r.tick > patience })
}

// readerRetentions returns what the log keeps for the recent requests of log readers.
func (s *Snapshots) readerRetentions() (all []retention) {
	size := int64(0)
	if m := s.Newest(); m != nil {
		size = m.Size
	}
	for _, r := range s.logRequests() {
		all = append(all, retention{index: r.after, budget: s.group.Node.retentionBudget(size)})
	}
	return all
}
