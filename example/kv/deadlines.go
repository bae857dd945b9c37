package main

import (
	"cmp"

	"github.com/tidwall/btree"

	"github.com/connectraft/connect/example/kv/internal/sorted"
)

// deadlines indexes key expiry times, in Unix milliseconds of replicated time. A key expires at the end of its millisecond, never
// early.
type deadlines struct {
	byKey  sorted.Map[string, int64]
	byTime *btree.BTreeG[deadline] // allocated on first use
}

type deadline struct {
	at  int64
	key string
}

func isEarlier(a, b deadline) bool {
	return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(a.key, b.key)) < 0
}

func (d *deadlines) any() bool { return d.byKey.Len() > 0 }

func (d *deadlines) get(key string) (at int64, ok bool) {
	if !d.any() {
		return 0, false
	}
	return d.byKey.Get(key)
}

func (d *deadlines) set(key string, at int64) {
	if d.byTime == nil {
		d.byTime = newTree(isEarlier)
	}
	d.clear(key)
	d.byKey.Set(key, at)
	d.byTime.Set(deadline{at, key})
}

// clear removes the deadline of a key, and reports whether it had one.
func (d *deadlines) clear(key string) bool {
	if !d.any() {
		return false
	}
	at, ok := d.byKey.Delete(key)
	if ok {
		d.byTime.Delete(deadline{at, key})
	}
	return ok
}

func (d *deadlines) first() (next deadline, ok bool) {
	if !d.any() {
		return next, false
	}
	return d.byTime.Min()
}

// copy returns a copy for a snapshot, which does not need byTime.
func (d *deadlines) copy() deadlines { return deadlines{byKey: *d.byKey.Copy()} }

func (d *deadlines) write(out *writer) {
	out.uvarint(uint64(d.byKey.Len()))
	d.byKey.Scan(func(key string, at int64) bool {
		out.text(key)
		out.uvarint(uint64(at))
		return out.err == nil
	})
}

func (d *deadlines) read(in *reader) {
	for count := in.uvarint(); count > 0 && in.err == nil; count-- {
		key := in.text()
		d.set(key, int64(in.uvarint()))
	}
}
