package adminport

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/request/backend"
	"github.com/connectraft/connect/server/internal/request/metrics"
)

// recorder keeps the events and rates of the last minutes, for operators who look only after something has gone wrong.
type recorder struct {
	backend *backend.Backend
	stop    chan struct{}
	ended   sync.WaitGroup
	mu      struct {
		sync.Mutex
		figures *metrics.History
		events  []admin.RecentEvent // the oldest first
		lost    map[uint64]time.Time
		loads   map[uint64]shardLoad // by group; only in a sharded cluster
		changes map[*admin.ActiveChange]struct{}
	}
}

const (
	eventsKept  = 100
	alikeWithin = 5 * time.Second // similar events within this time are merged
	slowWithin  = time.Minute     // the same for slow stages, which are frequent on a busy machine
	alikeAmong  = 16              // the newest events that are compared
)

func newRecorder(b *backend.Backend) *recorder {
	r := &recorder{backend: b, stop: make(chan struct{})}
	r.mu.lost = make(map[uint64]time.Time)
	r.mu.changes = make(map[*admin.ActiveChange]struct{})
	r.mu.figures = b.Metrics.NewHistory(func() (uint64, time.Duration) {
		log := b.Node.LogStats()
		return log.Syncs, log.SyncTime
	})
	return r
}

// start subscribes to the events of the node, which is open.
func (r *recorder) start() {
	subscription := r.backend.Node.Subscribe(eventsBuffered)
	r.ended.Go(func() {
		defer subscription.Close()
		r.run(subscription.C)
	})
}

// close ends the recorder and waits for it.
func (r *recorder) close() {
	close(r.stop)
	r.ended.Wait()
}

func (r *recorder) run(events <-chan node.Event) {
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
		case <-r.stop:
			return
		}
	}
}

func (r *recorder) sample(now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.figures.Sample(now)
	if r.backend.Config.Shards.Count > 0 {
		r.sampleShardsLocked()
	}
}

// record keeps an event, or merges it with a similar recent one.
func (r *recorder) record(e *node.Event) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch e.Kind {
	case node.PeerLost:
		r.mu.lost[e.Peer] = e.Time
	case node.PeerUp:
		delete(r.mu.lost, e.Peer)
	}
	list, latest := r.mu.events, admin.RecentEvent{Event: *eventOf(r.backend.Config.Node.ID, e)}
	for i := len(list) - 1; i >= max(0, len(list)-alikeAmong); i-- {
		k := &list[i]
		if k.Kind != latest.Kind || k.Peer != e.Peer || k.Detail != e.Detail {
			continue
		}
		if e.Kind == node.SlowStage && e.Time.Sub(k.Time) < slowWithin { // keep the latest time and the longest duration
			latest.More, latest.Took = k.More+1, max(k.Took, e.Took)
			list = slices.Delete(list, i, i+1)
			break
		}
		if e.Time.Sub(k.Time) < alikeWithin {
			k.More++
			return
		}
	}
	list = append(list, latest)
	r.mu.events = list[max(0, len(list)-eventsKept):]
}

// trackChange records a membership change that this node carries out. Call tell with its progress, and end when it has
// ended.
func (r *recorder) trackChange(group uint64) (tell func(*admin.Progress), end func()) {
	change := &admin.ActiveChange{Group: group, Begun: time.Now(), Progress: admin.Progress{Step: "beginning"}}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.changes[change] = struct{}{}
	tell = func(p *admin.Progress) {
		r.mu.Lock()
		defer r.mu.Unlock()
		change.Progress = *p
	}
	end = func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.mu.changes, change)
	}
	return tell, end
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
	recent := &admin.Recent{Figures: r.mu.figures.Figures(), Stages: r.mu.figures.Stages(),
		Events: slices.Clone(r.mu.events)}
	for c := range maps.Keys(r.mu.changes) {
		recent.Changes = append(recent.Changes, *c)
	}
	slices.SortFunc(recent.Changes, func(a, b admin.ActiveChange) int { return cmp.Compare(a.Group, b.Group) })
	return recent
}
