package adminport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/connectraft/connect/internal/engine/shard"
	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/protocol/listing"
	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/server/internal/background/effects"
)

// postResumeEffects resumes the effects that were paused by a restore or recovery.
func (a *Port) postResumeEffects(w http.ResponseWriter, r *http.Request, _ struct{}) error {
	return writeDone(w, a.options.Effects.Resume(r.Context()))
}

// listEffects returns a page of the outbox items of a group that this node leads, by effect and then oldest first. A position consists
// of an effect's name, a slash, and the ID after which to continue.
func (a *Port) listEffects(ctx context.Context, req listing.Request) (page listing.Page, err error) {
	first, id, _ := strings.Cut(cmp.Or(req.Position, "/0"), "/")
	after, err := strconv.ParseUint(id, 10, 63)
	if err != nil {
		return page, invalid("invalid cursor: want the cursor of a previous page of effects")
	}
	names := slices.Sorted(slices.Values(a.options.Effects.Names()))
	skipped, _ := slices.BinarySearch(names, first)
	for _, name := range names[skipped:] {
		if name != first {
			after = 0
		}
		items, err := a.options.Effects.List(ctx, req.Group, name, int64(after), req.Limit-len(page.Items)+1) // the extra item sets Next
		if err != nil {
			return page, err
		}
		for _, item := range items {
			if !page.Add(item, fmt.Sprintf("%s/%d", name, item.ID-1), req.Limit) {
				return page, nil
			}
		}
	}
	return page, nil
}

// postEffectItem retries or cancels an outbox item.
func (a *Port) postEffectItem(w http.ResponseWriter, r *http.Request, item admin.EffectKey) error {
	if item.Order != (listing.Order{}) {
		return a.cancelOrder(w, r, item)
	}
	_, origin, _, ok := typed.ParseEffectKey(item.Key)
	if !ok {
		return invalid("key = %.100q: want a key that connect effects list prints", item.Key)
	}
	// The key names the group that added the item, but a split may have moved the item to any shard.
	groups := slices.DeleteFunc(shard.Groups(a.backend.ShardCount()), func(id uint64) bool { return id == origin })
	if slices.Contains(a.serviceGroups(), origin) {
		groups = slices.Insert(groups, 0, origin)
	}
	var unavailable *admin.Error
	operation, started := path.Base(r.URL.Path), time.Now()
	for _, group := range groups {
		page, err := a.runInGroup(r, started, listing.Request{Operation: operation, Group: group, Key: item.Key})
		if page.Found {
			a.backend.Logger.Info("outbox item changed by an operator", "operation", operation, "key", item.Key, "from", r.RemoteAddr)
			return writeDone(w, nil)
		}
		if err == nil {
			continue
		}
		if err.Kind == admin.KindInvalid || err.Outcome == admin.Unknown {
			return err
		}
		err.Message = fmt.Sprintf("group %d: %s", group, err.Message)
		unavailable = cmp.Or(unavailable, err)
	}
	return cmp.Or(unavailable, &admin.Error{Kind: admin.KindNotFound, Outcome: admin.NotDone, Message: item.Key + " is not pending"})
}

// cancelOrder cancels the items of an order key in all groups. An unavailable group does not stop the others.
func (a *Port) cancelOrder(w http.ResponseWriter, r *http.Request, item admin.EffectKey) error {
	if path.Base(r.URL.Path) != listing.Cancel || item.Key != "" || item.OrderKey == "" {
		return invalid("want either a key, or for a cancellation an effect and an order_key")
	}
	var failure *admin.Error
	canceled := 0
	for _, group := range a.serviceGroups() {
		req := listing.Request{Operation: listing.Cancel, Group: group, Order: item.Order}
		for hasMore := true; hasMore; hasMore = req.Position != "" {
			page, err := a.runInGroup(r, time.Now(), req)
			if err != nil && failure == nil {
				failure = err
				failure.Message = fmt.Sprintf("group %d: %s", group, err.Message)
			}
			canceled, req.Position = canceled+page.Canceled, page.Next
		}
	}
	a.ResetWriteTimeout(w)
	a.backend.Logger.Info("order key canceled by an operator", "effect", item.Effect, "items", canceled, "from", r.RemoteAddr)
	switch {
	case failure == nil && canceled > 0:
		return writeJSON(w, admin.Canceled{Done: true, Items: canceled})
	case failure == nil:
		return &admin.Error{Kind: admin.KindNotFound, Outcome: admin.NotDone,
			Message: fmt.Sprintf("no pending item has the order key %.200q and the tenant %.200q", item.OrderKey, item.Tenant)}
	case failure.Kind == admin.KindInvalid && canceled == 0:
		return failure
	}
	return &admin.Error{Kind: admin.KindOther, Outcome: admin.Unknown,
		Message: fmt.Sprintf("at least %d items are canceled; repeat the request for the rest: %s", canceled, failure.Message)}
}

// itemResult converts the result of Retry or Cancel in one group.
func itemResult(err error) (listing.Page, error) {
	if errors.Is(err, effects.ErrNotPending) {
		return listing.Page{}, nil
	}
	return listing.Page{Found: err == nil}, err
}
