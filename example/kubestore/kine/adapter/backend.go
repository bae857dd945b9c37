// Package adapter implements kine's storage interface with the kubestore service of a local node.
package adapter

import (
	"context"
	"errors"
	"unsafe"

	kine "github.com/k3s-io/kine/pkg/server"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/connectraft/connect/example/kubestore/kubestore"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server"
)

// backend works on leaders and followers alike. Its reads are linearizable, and its writes are applied exactly once.
type backend struct {
	server *server.Server
	fanout
}

// New returns the backend of a node.
func New(s *server.Server) kine.Backend {
	return &backend{server: s, fanout: fanout{source: s, watchers: map[*watcher]struct{}{}}}
}

func (b *backend) Start(context.Context) error { return nil }

// Create and Update store the lease as a TTL, because kine uses the TTL as the ID of a lease.
func (b *backend) Create(ctx context.Context, key string, value []byte, lease int64) (int64, error) {
	r, err := kubestore.Put.Call(ctx, b.server.Session(), kubestore.PutArgs{Key: key, Value: string(value), TTL: lease})
	if err == nil && !r.OK {
		return r.Revision, kine.ErrKeyExists
	}
	return r.Revision, etcdError(err)
}

func (b *backend) Update(ctx context.Context, key string, value []byte, revision, lease int64) (int64, *kine.KeyValue, bool, error) {
	args := kubestore.PutArgs{Key: key, Value: string(value), IfRevision: revision, TTL: lease}
	r, err := kubestore.Put.Call(ctx, b.server.Session(), args)
	return b.finishWrite(ctx, key, r, err)
}

func (b *backend) Delete(ctx context.Context, key string, revision int64) (int64, *kine.KeyValue, bool, error) {
	r, err := kubestore.Delete.Call(ctx, b.server.Session(), kubestore.DeleteArgs{Key: key, IfRevision: revision})
	return b.finishWrite(ctx, key, r, err)
}

// finishWrite reads the current value after a conflict. Writes do not return it, because sessions store their results.
func (b *backend) finishWrite(ctx context.Context, key string, r kubestore.Result, err error) (int64, *kine.KeyValue, bool, error) {
	if err != nil || r.OK {
		return r.Revision, &kine.KeyValue{Key: key, ModRevision: r.Revision}, r.OK, etcdError(err)
	}
	current, kv, err := b.Get(ctx, key, 0, false)
	return current, kv, false, err
}

func (b *backend) Get(ctx context.Context, key string, revision int64, keysOnly bool) (int64, *kine.KeyValue, error) {
	current, kvs, err := b.List(ctx, key, key+"\x00", 1, revision, keysOnly)
	if len(kvs) == 0 {
		return current, nil, err
	}
	return current, kvs[0], err
}

func (b *backend) List(ctx context.Context, key, end string, limit, revision int64, keysOnly bool) (int64, []*kine.KeyValue, error) {
	all, err := b.readPages(ctx, kubestore.ListArgs{From: key, To: end, Revision: revision, Limit: limit, KeysOnly: keysOnly})
	kvs := make([]*kine.KeyValue, len(all.Items))
	for i, item := range all.Items {
		kvs[i] = keyValue(item.Key, item.Record)
	}
	return all.Revision, kvs, err
}

// ListStream reads the whole range first, so a slow client cannot be overtaken by a compaction.
func (b *backend) ListStream(ctx context.Context, key, end string, limit, revision int64, keysOnly bool) kine.ListResult {
	current, kvs, err := b.List(ctx, key, end, limit, revision, keysOnly)
	items, result := make(chan *kine.KeyValue, len(kvs)), make(chan error, 1)
	for _, kv := range kvs {
		items <- kv
	}
	close(items)
	result <- err
	return kine.ListResult{CurrentRevision: current, KVc: items, Errorc: result}
}

func (b *backend) Count(ctx context.Context, key, end string, revision int64) (int64, int64, error) {
	all, err := b.readPages(ctx, kubestore.ListArgs{From: key, To: end, Revision: revision, CountOnly: true})
	return all.Revision, all.Count, err
}

// readPages reads all pages of a range at one revision. It fails if that revision is compacted meanwhile.
func (b *backend) readPages(ctx context.Context, args kubestore.ListArgs) (kubestore.Page, error) {
	if args.To == "\x00" { // etcd's notation for a range without an end
		args.To = ""
	}
	page, err := kubestore.List.Call(ctx, b.server, args)
	if args.Revision <= 0 {
		args.Revision = page.Revision
	}
	all := page
	for err == nil && page.Next != "" {
		args.From, args.Limit = page.Next, max(0, args.Limit-page.Count)
		page, err = kubestore.List.Call(ctx, b.server, args)
		all.Items, all.Count = append(all.Items, page.Items...), all.Count+page.Count
	}
	return all, etcdError(err)
}

func (b *backend) Compact(ctx context.Context, revision int64) (int64, error) {
	for {
		status, err := kubestore.Compact.Call(ctx, b.server.Session(), max(revision, 1))
		if err != nil || status.Compacted >= revision {
			return status.Revision, etcdError(err)
		}
	}
}

func (b *backend) DbSize(ctx context.Context) (int64, error) {
	status, err := kubestore.Status.Call(ctx, b.server, struct{}{})
	return status.Bytes, etcdError(err)
}

// keyValue converts a decoded record. The result shares the memory of r.Value, which kine and gRPC only read.
func keyValue(key string, r kubestore.Record) *kine.KeyValue {
	value := unsafe.Slice(unsafe.StringData(r.Value), len(r.Value))
	return &kine.KeyValue{Key: key, Value: value, CreateRevision: r.Created, ModRevision: r.Modified,
		Version: r.Version, Lease: r.TTL}
}

// etcdError translates the errors that etcd's clients recognize.
func etcdError(err error) error {
	switch {
	case errors.Is(err, kubestore.ErrCompacted):
		return kine.ErrCompacted
	case errors.Is(err, kubestore.ErrFuture):
		return kine.ErrFutureRev
	case errors.Is(err, node.ErrTooLarge):
		return rpctypes.ErrGRPCRequestTooLarge
	case errors.Is(err, node.ErrMemoryFull), errors.Is(err, node.ErrDiskFull):
		return rpctypes.ErrGRPCNoSpace
	}
	return err
}
