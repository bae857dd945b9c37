package everything

import (
	"fmt"
	"io"
	"maps"
	"net/http"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/test/torture/everything/testdata/ledger"
)

// attempt is an attempt of an ordered effect, as the receiver saw it. The receipt of a failed attempt is empty.
type attempt struct{ id, key, receipt string }

// receiveOrdered records an attempt before it responds. Every tenth attempt fails, and all do during the outage.
func (r *run) receiveOrdered(w http.ResponseWriter, request *http.Request) {
	r.mu.Lock()
	defer r.mu.Unlock()
	a, number := attempt{id: request.FormValue("id"), key: request.FormValue("key")}, len(r.history.attempts)
	if r.isOutage || number%10 == 0 {
		w.WriteHeader(http.StatusServiceUnavailable)
	} else {
		a.receipt = fmt.Sprint("receipt-", number)
		_, _ = io.WriteString(w, a.receipt) // the node may have been killed
	}
	r.history.attempts = append(r.history.attempts, a)
}

// startOutage makes all ordered effects fail, and waits until there is a backlog.
func (r *run) startOutage() {
	r.mu.Lock()
	r.isOutage = true
	r.mu.Unlock()
	r.await("ordered effects accumulate", func() bool { return len(r.undelivered()) >= 3*len(accounts) })
}

func (r *run) endOutage() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.isOutage = false
}

// undelivered returns the published writes whose ordered effect has had no successful attempt.
func (r *run) undelivered() (writes []*write) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delivered := map[string]bool{}
	for _, a := range r.history.attempts {
		if a.receipt != "" {
			delivered[a.id] = true
		}
	}
	for _, w := range r.history.writes {
		if w.isPublished && !delivered[w.args.ID] {
			writes = append(writes, w)
		}
	}
	return writes
}

func (r *run) readQueued(c *client.Client) (sum int) {
	for count, err := range ledger.Queued.Each(r.t.Context(), c, struct{}{}) {
		must(r.t, err)
		sum += count
	}
	return sum
}

func (r *run) readDispatches(c *client.Client) map[string]ledger.Dispatch {
	all := map[string]ledger.Dispatch{}
	for dispatches, err := range ledger.Dispatches.Each(r.t.Context(), c, struct{}{}) {
		must(r.t, err)
		maps.Copy(all, dispatches)
	}
	return all
}

// checkOrderedEffects checks that items with the same tenant and order key are delivered in order: an item's first attempt must
// follow the attempt that completed its predecessor. Late duplicates of the predecessor are allowed, because deposed leaders send them.
func checkOrderedEffects(h *history) (v violations) {
	first, committed := map[string]int{}, map[string]int{} // indexes in h.attempts, by ID
	for i, a := range h.attempts {
		d := h.final.dispatches[a.id]
		if a.key != d.Key {
			v.add("%s was delivered with the key %q, want %q", a.id, a.key, d.Key)
		}
		if _, exists := first[a.id]; !exists {
			first[a.id] = i
		}
		if a.receipt != "" && a.receipt == d.Receipt {
			committed[a.id] = i
		}
	}
	for _, account := range accounts {
		latest := map[string]string{} // IDs by tenant
		for _, id := range h.published(account) {
			d, tenant := h.final.dispatches[id], h.final.entries[id].Args.User
			_, isIssued := committed[id]
			previous, hasPrevious := latest[tenant]
			switch {
			case d.Results != 1:
				v.add("%s has %d results", id, d.Results)
			case !isIssued:
				v.add("%s has the receipt %q, which is from none of its attempts", id, d.Receipt)
			case hasPrevious && first[id] < committed[previous]:
				v.add("%s started with attempt %d, before the result of %s in attempt %d", id, first[id], previous, committed[previous])
			}
			latest[tenant] = id
		}
	}
	return v
}
