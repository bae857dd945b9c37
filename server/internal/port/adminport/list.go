package adminport

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/connectraft/connect/internal/engine/shard"
	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/protocol/listing"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/node"
)

const (
	defaultListLimit = 100
	// pageTime is the time after which a page starts no further group.
	pageTime = 10 * time.Second
)

// getList serves a page of effects or timers.
func (a *Port) getList(w http.ResponseWriter, r *http.Request) (err error) {
	query := r.URL.Query()
	req := admin.ListRequest{Cursor: query.Get("cursor")}
	if req.Group, err = groupQuery(r); err != nil {
		return err
	}
	if req.Limit, err = strconv.Atoi(cmp.Or(query.Get("limit"), "0")); err != nil {
		return invalid("limit = %q: want 1 to %d", query.Get("limit"), listing.ItemsMax)
	}
	return a.serveList(w, r, req)
}

// serveList fills one page from consecutive groups. A cursor consists of a group, a colon, and a position in that group.
func (a *Port) serveList(w http.ResponseWriter, r *http.Request, req admin.ListRequest) error {
	limit := cmp.Or(req.Limit, defaultListLimit)
	if limit < 1 || limit > listing.ItemsMax {
		return invalid("limit = %d: want 1 to %d", limit, listing.ItemsMax)
	}
	groupText, position, _ := strings.Cut(cmp.Or(req.Cursor, "1:"), ":")
	first, err := parseGroup(groupText)
	if err != nil {
		return invalid("invalid cursor: want the cursor of a previous page")
	}
	groups := a.serviceGroups()
	if req.Group != 0 {
		if !slices.Contains(groups, req.Group) {
			return invalid("group %d does not run the service: want one of the groups %d to %d", req.Group, groups[0], slices.Max(groups))
		}
		groups = []uint64{req.Group}
	}

	list := admin.List[json.RawMessage]{Unavailable: map[uint64]string{}}
	started, size := time.Now(), 0
	skipped, _ := slices.BinarySearch(groups, first)
	for _, group := range groups[skipped:] {
		if group != first {
			position = ""
		}
		if len(list.Items) >= limit || size >= listing.PageBytes || time.Since(started) > pageTime {
			list.Next = fmt.Sprintf("%d:%s", group, position)
			break
		}
		page, err := a.runInGroup(r, started, listing.Request{Operation: strings.TrimPrefix(r.URL.Path, "/v1/"), Group: group,
			Selection: req.Selection, Position: position, Limit: limit - len(list.Items)})
		if err != nil {
			if err.Kind == admin.KindInvalid {
				return err
			}
			list.Unavailable[group] = err.Message
		}
		list.Items, size = append(list.Items, page.Items...), size+page.Bytes
		if page.Next != "" {
			list.Next = fmt.Sprintf("%d:%s", group, page.Next)
			break
		}
	}
	w.Header().Set("Content-Type", "application/json")
	_, _ = w.Write(append(encodeList(list, size), '\n')) // the caller may be gone
	return nil
}

// encodeList is like json.Marshal, but does not scan the items again. size is their total size.
func encodeList(list admin.List[json.RawMessage], size int) []byte {
	const start = `{"items":[`
	items := list.Items
	list.Items = []json.RawMessage{}
	rest, _ := json.Marshal(list) // cannot fail

	body := append(make([]byte, 0, len(rest)+size+len(items)+1), start...)
	for i, item := range items {
		if i > 0 {
			body = append(body, ',')
		}
		body = append(body, item...)
	}
	return append(body, rest[len(start):]...)
}

// serviceGroups returns the groups that hold the service's data, in ascending order. It needs no quorum.
func (a *Port) serviceGroups() []uint64 {
	if count := a.backend.ShardCount(); count > 0 {
		return shard.Groups(count)
	}
	return slices.Sorted(slices.Values(private.Of(a.backend.Node).KnownGroups()))
}

// readPage reads a page of the state or the timers from the local replica.
func (a *Port) readPage(ctx context.Context, req listing.Request) (page listing.Page, err error) {
	g := a.backend.Node.Group(req.Group)
	if g == nil {
		return page, node.ErrNoGroup
	}
	req.Now = private.Of(g).Now()
	encoded, _ := json.Marshal(req) // cannot fail
	result, err := g.Read(ctx, append([]byte{listing.QueryFormat}, encoded...), node.Linearizable)
	if err == nil {
		err = page.Decode(result.Answer)
	}
	if page.Invalid != "" {
		err = invalid("%s", page.Invalid)
	}
	return page, err
}
