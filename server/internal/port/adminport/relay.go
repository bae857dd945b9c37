package adminport

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"time"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/protocol/listing"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/request/auth"
)

const (
	// relayedPath runs a listing.Request on the node that receives it. That node never relays it again.
	relayedPath = "/v1/relayed"
	// relayBytesMax limits requests and responses that contain the service's keys.
	relayBytesMax = 16 << 20
	// attemptTimeout limits one attempt in one group.
	attemptTimeout = 10 * time.Second
	retryPause     = 100 * time.Millisecond
)

// runInGroup runs req on behalf of the sender of r. It retries for long enough to outlast an election, counted from started, so that
// the unavailable groups of one request share a single wait.
func (a *Port) runInGroup(r *http.Request, started time.Time, req listing.Request) (listing.Page, *admin.Error) {
	for {
		page, err := a.runOrRelay(r, req)
		if err == nil {
			return page, nil
		}
		e, _ := errorAndStatus(err)
		mayHaveCanceled := req.Operation == listing.Cancel && e.Outcome == admin.Unknown
		isFinal := e.Kind == admin.KindInvalid || e.Kind == admin.KindDenied || mayHaveCanceled
		if isFinal || r.Context().Err() != nil || time.Since(started) > 3*a.backend.ElectionTimeout() {
			return listing.Page{}, e
		}
		time.Sleep(retryPause)
	}
}

// runOrRelay makes one attempt: on this node if it can serve req, and otherwise on the group's leader.
func (a *Port) runOrRelay(r *http.Request, req listing.Request) (listing.Page, error) {
	ctx, cancel := context.WithTimeout(r.Context(), attemptTimeout)
	defer cancel()
	isRead := req.Operation == listing.State || req.Operation == listing.Timers
	if g := a.backend.Node.Group(req.Group); isRead && g != nil && g.Ready() == nil {
		return a.runLocally(ctx, req)
	}
	g := private.Of(a.backend.Node).ClientGroup(req.Group)
	if g == nil {
		return listing.Page{}, node.ErrNoGroup
	}
	leader, ok := a.backend.DefaultGroup.Member(g.Leader())
	switch {
	case !ok:
		return listing.Page{}, &admin.Error{Kind: admin.KindNoLeader, Outcome: admin.NotDone, Message: "the group has no leader"}
	case leader.ID == a.backend.Config.Node.ID:
		return a.runLocally(ctx, req)
	}
	return a.relayTo(r.WithContext(ctx), leader, req)
}

func (a *Port) runLocally(ctx context.Context, req listing.Request) (listing.Page, error) {
	if !a.options.IsInspectable {
		return listing.Page{}, invalid("only a service created with server.New or server.Typed can be inspected, not a RESP or OnDisk service")
	}
	req.Limit = min(max(req.Limit, 1), listing.ItemsMax)
	switch req.Operation {
	case listing.State, listing.Timers:
		return a.readPage(ctx, req)
	case listing.Effects:
		return a.listEffects(ctx, req)
	case listing.Retry:
		return itemResult(a.options.Effects.Retry(ctx, req.Group, req.Key))
	case listing.Cancel:
		if req.Order.OrderKey != "" {
			return a.options.Effects.CancelOrder(ctx, req)
		}
		return itemResult(a.options.Effects.Cancel(ctx, req.Group, req.Key))
	}
	return listing.Page{}, invalid("unknown operation %q", req.Operation)
}

// postRelayed serves relayTo.
func (a *Port) postRelayed(w http.ResponseWriter, r *http.Request, req listing.Request) error {
	page, err := a.runLocally(r.Context(), req)
	if err != nil {
		return err
	}
	return writeJSON(w, page)
}

// relayTo runs req on another member.
func (a *Port) relayTo(r *http.Request, m node.Member, req listing.Request) (listing.Page, error) {
	failure := func(outcome string, reason any) (listing.Page, error) {
		return listing.Page{}, &admin.Error{Kind: admin.KindOther, Outcome: outcome, Message: fmt.Sprintf("member %d: %v", m.ID, reason)}
	}
	response, err := postAsCaller(a.backend.TLS, r, m, relayedPath, req)
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "dial" {
		return failure(admin.NotDone, err)
	} else if err != nil {
		return failure(admin.Unknown, err)
	}
	defer func() { _ = response.Body.Close() }()
	var body struct {
		listing.Page
		admin.Failure
	}
	switch err := json.NewDecoder(io.LimitReader(response.Body, relayBytesMax)).Decode(&body); {
	case response.StatusCode == http.StatusNotFound:
		return failure(admin.NotDone, "it no longer stores the group")
	case err != nil:
		return failure(admin.Unknown, fmt.Errorf("invalid response with status %s: %w", response.Status, err))
	case body.Error != nil:
		return listing.Page{}, body.Error
	}
	return body.Page, nil
}

// postAsCaller sends a JSON request to another member's admin port, with the context and the credentials of r. It never uses the node's
// own token, so the member authorizes and logs the actual user.
func postAsCaller(security *auth.TLS, r *http.Request, m node.Member, path string, req any) (*http.Response, error) {
	body, err := json.Marshal(req)
	if err != nil {
		return nil, err
	}
	url, transport := security.AdminTransport(m.ID, admin.Dialable(m.Admin, m.Address))
	request, err := http.NewRequestWithContext(r.Context(), http.MethodPost, url+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	request.Header.Set("Content-Type", "application/json")
	request.Header.Set("Authorization", r.Header.Get("Authorization"))
	return transport.RoundTrip(request)
}
