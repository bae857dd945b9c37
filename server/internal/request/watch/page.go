package watch

import (
	"context"
	"reflect"
	"runtime"
	"sync/atomic"
	"time"
	"weak"

	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/internal/state/feed"
	"github.com/connectraft/connect/internal/state/typed"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/statemachine"
)

// Page is the read of a topic's new events, which its consumers share.
//
// A consumer watches the end of its topic, the head. That query includes its user and roles, so the response proves that
// FeedReader.Authorize accepted them while the topic ended there. A consumer therefore gets only a page that ends at or before its
// own head.
//
// The hub refers to pages weakly, so they retain no memory beyond the pages that consumers hold.
type Page struct {
	call      node.Call
	timeout   time.Duration
	isAwaited atomic.Bool   // the first caller of Wait waits for call, and the others for done
	done      chan struct{} // closed once response is final
	response  *Response     // nil if the read has failed
}

// pageKey identifies the events of a page, whoever reads them. index is that of the head.
type pageKey struct {
	group, index uint64
	feed, topic  string
	after        statemachine.Cursor
	limit        int
}

// SharePage starts or joins the read of a page, and does not block. args are the admitted arguments of the feed d, and feed.Consume
// explains minIndex. It returns nil unless the caller watches a head on this node that is beyond args.After. The caller must call Wait.
func (h *Hub) SharePage(g *node.Group, d *typed.Declaration, args statemachine.FeedArgs, minIndex uint64) *Page {
	if minIndex == 0 {
		return nil
	}
	head, index := h.head(g, d, args, minIndex)
	count := feed.Distance(string(args.After), head)
	if count == 0 {
		return nil
	}
	if args.Limit == 0 || count < args.Limit {
		args.Limit = count
	}

	key := pageKey{g.ID(), index, d.Name, args.Topic, args.After, args.Limit}
	h.pages.Lock()
	defer h.pages.Unlock()
	stored, _ := h.pages.Load(key)
	ref, _ := stored.(weak.Pointer[Page])
	if p := ref.Value(); p != nil {
		return p
	}

	query, _ := d.Encode(reflect.ValueOf(new(args)).Elem())
	p := &Page{call: g.GoRead(query, node.AtLeast(index)), timeout: h.options.ElectionTimeout, done: make(chan struct{})}
	ref = weak.Make(p)
	h.pages.Store(key, ref)
	runtime.AddCleanup(p, func(key pageKey) { h.pages.CompareAndDelete(key, ref) }, key)
	h.chargeFeed(pageSends * h.TypicalSend())
	return p
}

// head returns the cursor in the latest response to a consumer's watch, and its index. It returns "" unless that is valid at minIndex.
func (h *Hub) head(g *node.Group, d *typed.Declaration, args statemachine.FeedArgs, minIndex uint64) (string, uint64) {
	args.After = feed.End
	query, _ := d.Encode(reflect.ValueOf(&args).Elem())

	h.mu.Lock()
	defer h.mu.Unlock()
	if n := h.notifierOf(notifierKey{group: g.ID()}); n != nil {
		if r := n.reads[string(query)]; r != nil && r.response != nil && max(r.index, n.validAt) >= minIndex {
			return r.response.FeedCursor(d), r.index
		}
	}
	return "", 0
}

// Wait returns the page. If that or p is nil, the caller must run its own query: an error is not shared, because it may apply only
// to the consumer that started the read. The wait takes at most an election timeout.
func (p *Page) Wait(ctx context.Context) *Response {
	if p == nil {
		return nil
	}
	if wasAwaited := p.isAwaited.Swap(true); wasAwaited {
		<-p.done
		return p.response
	}

	defer close(p.done)
	ctx, cancel := context.WithTimeout(ctx, p.timeout)
	defer cancel()
	if result, err := p.call.Wait(ctx); err == nil && !contract.IsError(result.Answer) {
		p.response = &Response{Bytes: result.Answer}
	}
	return p.response
}
