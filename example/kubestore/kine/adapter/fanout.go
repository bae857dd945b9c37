package adapter

import (
	"context"
	"sync"

	kine "github.com/k3s-io/kine/pkg/server"

	"github.com/connectraft/connect/example/kubestore/kubestore"
	"github.com/connectraft/connect/statemachine"
)

// queuedPages limits the memory that a slow watcher holds.
const queuedPages = 16

// fanout reads the feed once for all watchers of a node, for as long as there are any. kine filters the events by key.
//
// A watcher is either subscribed, and publish sends it each page, or it is behind, and its own goroutine reads the feed. Both
// continue after watcher.revision, so it receives each revision once and in order. A slow watcher delays no other.
type fanout struct {
	source statemachine.Streamer

	mu       sync.Mutex
	watchers map[*watcher]struct{} // the subscribed watchers
	revision int64                 // the last published revision; no subscribed watcher is behind it
	stop     context.CancelFunc    // stops the goroutine that reads the feed
}

type watcher struct {
	// revision is the last revision that was queued or is not wanted. fanout.mu guards it while the watcher is subscribed.
	revision int64
	queue    chan kine.EventBatch
	// dropped is signaled when the subscription ends.
	dropped chan struct{}
}

// CurrentRevision is the revision of progress notifications. kine sends one only after the watchers have received that revision.
func (f *fanout) CurrentRevision(context.Context) (int64, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.revision, nil
}

// Watch delivers the changes from the revision start, or all future changes if that is 0.
func (f *fanout) Watch(ctx context.Context, start int64) kine.WatchResult {
	status, err := kubestore.Status.Call(ctx, f.source, struct{}{})
	w := &watcher{revision: status.Revision, queue: make(chan kine.EventBatch, queuedPages), dropped: make(chan struct{}, 1)}
	if start > 0 {
		w.revision = max(start-1, 1)
	}
	if w.revision < status.Compacted {
		return kine.WatchResult{CurrentRevision: status.Revision, CompactRevision: status.Compacted + 1}
	}
	if w.revision == status.Revision {
		w.queue <- kine.EventBatch{CurrentRev: w.revision} // enables progress notifications
	}
	failure := make(chan error, 1)
	go func() {
		defer close(w.queue)
		if err == nil {
			err = f.serve(ctx, w, status.Revision)
		}
		failure <- err
	}()
	return kine.WatchResult{CurrentRevision: status.Revision, Eventc: w.queue, Errorc: failure}
}

// serve alternates between subscribing and catching up. committed is a recent revision of the store; w.revision may be a future one.
func (f *fanout) serve(ctx context.Context, w *watcher, committed int64) error {
	for {
		if f.subscribe(w, committed) {
			select {
			case <-w.dropped:
			case <-ctx.Done():
				f.mu.Lock()
				f.dropLocked(w)
				f.mu.Unlock()
				return ctx.Err()
			}
		}
		if err := f.catchUp(ctx, w); err != nil {
			return err
		}
		committed = w.revision
	}
}

// subscribe adds w unless it is behind. The first subscriber starts the goroutine that reads the feed.
func (f *fanout) subscribe(w *watcher, committed int64) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	newest := max(f.revision, committed)
	if w.revision < newest {
		return false
	}
	if len(f.watchers) == 0 {
		ctx, cancel := context.WithCancel(context.Background())
		f.revision, f.stop = newest, cancel
		go func() {
			for page, err := range kubestore.Changes.Pages(ctx, f.source, kubestore.After(newest)) {
				f.publish(ctx, batchOf(page), err)
			}
		}()
	}
	f.watchers[w] = struct{}{}
	return true
}

func (f *fanout) dropLocked(w *watcher) {
	if _, ok := f.watchers[w]; !ok {
		return
	}
	delete(f.watchers, w)
	w.dropped <- struct{}{}
	if len(f.watchers) == 0 {
		f.stop()
	}
}

// publish queues a page for each subscriber. After an error it drops them all, and catchUp reports the error if it persists.
func (f *fanout) publish(ctx context.Context, batch kine.EventBatch, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if ctx.Err() != nil {
		return // any subscribers belong to a newer goroutine
	}
	f.revision = max(f.revision, batch.CurrentRev)
	for w := range f.watchers {
		if err != nil || len(w.queue) == cap(w.queue) {
			f.dropLocked(w)
		} else if batch.CurrentRev >= w.revision {
			w.queue <- batch.After(w.revision)
			w.revision = batch.CurrentRev
		}
	}
}

// catchUp queues the changes up to the end of the feed. It fails if they were compacted.
func (f *fanout) catchUp(ctx context.Context, w *watcher) error {
	for more := true; more; {
		page, err := kubestore.Changes.Call(ctx, f.source, kubestore.After(w.revision))
		if err != nil || len(page.Events) == 0 {
			return err
		}
		batch := batchOf(page)
		select {
		case w.queue <- batch:
			w.revision, more = batch.CurrentRev, page.More
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// batchOf converts a page. The slice has no spare capacity, because watchers share it and kine appends to it.
func batchOf(page statemachine.FeedPage[kubestore.Change]) kine.EventBatch {
	batch := kine.EventBatch{Events: make([]*kine.Event, len(page.Events))}
	for i, event := range page.Events {
		c := event.Data
		batch.Events[i] = &kine.Event{Create: !c.Old.Exists(), Delete: !c.New.Exists(),
			KV: keyValue(c.Key, c.New), PrevKV: keyValue(c.Key, c.Old)}
		batch.CurrentRev = c.New.Modified
	}
	return batch
}
