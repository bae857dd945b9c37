package adminport

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/request/backend"
	"github.com/connectraft/connect/server/internal/request/metrics"
)

// recorder keeps the last few minutes of events and metrics, so that operators can investigate a problem after the fact.
type recorder struct {
	backend *backend.Backend
	mu      struct {
		sync.Mutex
		history *metrics.History
		events  []admin.RecentEvent // oldest first
		lost    map[uint64]time.Time
		loads   map[uint64]shardLoad // by group; only in a sharded cluster
		changes map[*admin.ActiveChange]struct{}
	}
}

const (
	eventsKept      = 100
	mergeWindow     = 5 * time.Second // similar events within this time are merged
	slowMergeWindow = time.Minute     // longer for slow stages, which are frequent on a busy machine
	mergeDepth      = 16              // number of recent events considered for merging
)

func newRecorder(b *backend.Backend) *recorder {
	r := &recorder{backend: b}
	r.mu.lost = make(map[uint64]time.Time)
	r.mu.changes = make(map[*admin.ActiveChange]struct{})
	r.mu.history = b.Metrics.NewHistory(func() (uint64, time.Duration) {
		log := b.Node.LogStats()
		return log.Syncs, log.SyncTime
	})
	return r
}

func (r *recorder) run(ctx context.Context, subscription *node.Subscription) {
	defer subscription.Close()
	events := subscription.C
	ticker := time.NewTicker(metrics.SamplePeriod)
	defer ticker.Stop()
	r.sample(time.Now())
	for {
		select {
		case e, more := <-events:
			if !more {
				events = nil // the node has closed, or has too many subscriptions
				continue
			}
			r.record(&e)
		case now := <-ticker.C:
			r.sample(now)
		case <-ctx.Done():
			return
		}
	}
}

func (r *recorder) sample(now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.history.Sample(now)
	if r.backend.Config.Shards.Count > 0 {
		r.sampleShardsLocked()
	}
}

// record appends an event, which replaces a similar recent one. The last event therefore always
// describes the current state, such as the leader.
func (r *recorder) record(e *node.Event) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch e.Kind {
	case node.PeerLost:
		r.mu.lost[e.Peer] = e.Time
	case node.PeerUp:
		delete(r.mu.lost, e.Peer)
	}

	window := mergeWindow
	if e.Kind == node.SlowStage {
		window = slowMergeWindow
	}

	list, latest := r.mu.events, admin.RecentEvent{Event: *eventOf(r.backend.Config.Node.ID, e)}
	for i := len(list) - 1; i >= max(0, len(list)-mergeDepth); i-- {
		k := &list[i]
		isSimilar := k.Kind == latest.Kind && k.Peer == e.Peer && k.Detail == e.Detail
		if !isSimilar || e.Time.Sub(k.Time) >= window {
			continue
		}

		latest.More = k.More + 1
		if e.Kind == node.SlowStage {
			latest.Took = max(k.Took, e.Took)
		}
		list = slices.Delete(list, i, i+1)
		break
	}
	list = append(list, latest)
	r.mu.events = list[max(0, len(list)-eventsKept):]
}

// trackChange registers a membership change driven by this node. Call update to report progress, and finish when it is over.
func (r *recorder) trackChange(group uint64) (update func(*admin.Progress), finish func()) {
	change := &admin.ActiveChange{Group: group, Started: time.Now(), Progress: admin.Progress{Step: "beginning"}}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.changes[change] = struct{}{}
	update = func(p *admin.Progress) {
		r.mu.Lock()
		defer r.mu.Unlock()
		change.Progress = *p
	}
	finish = func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.mu.changes, change)
	}
	return update, finish
}

// lostSince returns when the connections to a peer broke; zero if it is connected or never was.
func (r *recorder) lostSince(peer uint64) time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.lost[peer]
}

// report returns the history. The caller adds the groups.
func (r *recorder) report() *admin.Recent {
	r.mu.Lock()
	defer r.mu.Unlock()
	recent := &admin.Recent{TimeSeries: r.mu.history.TimeSeries(), Stages: r.mu.history.Stages(),
		Events: slices.Clone(r.mu.events)}
	for c := range r.mu.changes {
		recent.Changes = append(recent.Changes, *c)
	}
	slices.SortFunc(recent.Changes, func(a, b admin.ActiveChange) int { return cmp.Compare(a.Group, b.Group) })
	return recent
}
