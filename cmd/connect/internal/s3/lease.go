package s3

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"
	"sync"
	"time"

	"github.com/connectraft/connect/internal/operate/backup"
	"github.com/connectraft/connect/internal/system/async"
)

const (
	renewPeriod = 5 * time.Second
	// leaseTimeout is how long a standby must observe an unchanged lock object before it takes over. No clocks are compared.
	leaseTimeout   = 15 * time.Second
	maxRecordBytes = 1 << 10
)

// Lease selects the one process that writes a continuous backup. Its methods are safe for concurrent use.
//
// Safety does not depend on timing. The holder calls Confirm before it starts a file, so a former holder can complete at most one
// log backup and one full backup:
//
//   - The log backup has the successor's next number. If both create that object, one fails and reloads the directory. If the
//     successor uses the number for a full backup, the log backup is sorted before it, and the latest state does not include it.
//   - The full backup has a reserved number, so the successor's files follow it. They continue the same log, which makes it safe
//     to prune the files before it.
type Lease struct {
	bucket      *Bucket
	path, owner string
	stop        context.CancelFunc // stops the renewals
	mu          sync.Mutex         // serializes the updates of the lock object
	renewed     time.Time          // when the last successful write of the lock object started
}

// record is the content of the lock object.
type record struct {
	Owner    string `json:"owner"`    // empty after a release
	Reserved uint64 `json:"reserved"` // no successor may use a file number up to this one
	Nonce    string `json:"nonce"`    // gives every version another ETag
	etag     string
}

// Lock acquires the lease of a directory, and returns it with the highest reserved file number. It calls onWait while another
// process holds the lease.
func (b *Bucket) Lock(ctx context.Context, dir string, onWait func()) (*Lease, uint64, error) {
	l := &Lease{bucket: b, path: b.Join(dir, backup.LockName), owner: rand.Text()}
	r, err := l.acquire(ctx, onWait)
	if err != nil {
		return nil, 0, err
	}
	if l.write(ctx, record{Reserved: r.Reserved}) == nil { // the object exists, so creating it must fail
		return nil, 0, fmt.Errorf("%s: the object store ignores conditional writes, which a continuous backup needs", dir)
	}
	ctx, l.stop = context.WithCancel(ctx)
	go func() {
		for async.Sleep(ctx, l.untilRenewal()) {
			_ = l.Confirm(ctx, 0) // the holder's next call reports a lasting error
		}
	}()
	b.abortUploads(ctx, dir)
	return l, r.Reserved, nil
}

// untilRenewal returns the delay before the next renewal, or before the retry of a failed one.
func (l *Lease) untilRenewal() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return max(renewPeriod-time.Since(l.renewed), time.Second)
}

// Confirm reserves the file numbers up to number, or fails with [backup.ErrLockLost]. It always reads the lock object, but writes
// it only for a new reservation, or if a renewal is due.
func (l *Lease) Confirm(ctx context.Context, number uint64) error {
	return l.update(ctx, l.owner, number)
}

// Replace writes a control object. It reads the ETag before it confirms the lease, so it never overwrites a successor's version.
func (l *Lease) Replace(ctx context.Context, path string, content []byte) error {
	info, err := l.bucket.stat(ctx, path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := l.Confirm(ctx, 0); err != nil {
		return err
	}
	return l.bucket.put(ctx, path, content, info.ETag)
}

// Close releases the lease, so that a successor need not wait for it to expire.
func (l *Lease) Close() error {
	l.stop()
	ctx, cancel := context.WithTimeout(context.Background(), cleanupTimeout)
	defer cancel()
	return l.update(ctx, "", 0)
}

func (l *Lease) acquire(ctx context.Context, onWait func()) (record, error) {
	etag, changed := "", time.Now()
	for {
		r, err := l.bucket.readLock(ctx, l.path)
		if err != nil && !errors.Is(err, fs.ErrExist) {
			return r, err
		}
		if r.etag != etag {
			etag, changed = r.etag, time.Now()
		}
		if r.Owner == "" || time.Since(changed) >= leaseTimeout {
			r.Owner = l.owner
			if err := l.write(ctx, r); !errors.Is(err, fs.ErrExist) {
				return r, err
			}
		}
		onWait()
		async.Sleep(ctx, time.Second) // the next read reports a cancellation
	}
}

func (l *Lease) update(ctx context.Context, owner string, reserved uint64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	r, err := l.bucket.readLock(ctx, l.path)
	if err != nil {
		return err
	}
	if r.Owner != l.owner {
		return backup.ErrLockLost
	}
	if owner == r.Owner && reserved <= r.Reserved && time.Since(l.renewed) < renewPeriod {
		return nil
	}
	r.Owner, r.Reserved = owner, max(r.Reserved, reserved)
	return l.write(ctx, r)
}

// readLock returns a record without an owner if the lock object is missing, or is the lock file of a copied directory.
func (b *Bucket) readLock(ctx context.Context, path string) (r record, err error) {
	object, err := b.open(ctx, path)
	if errors.Is(err, fs.ErrNotExist) {
		return r, nil
	}
	if err != nil {
		return r, err
	}
	defer func() { _ = object.Close() }()
	content, err := io.ReadAll(io.LimitReader(object, maxRecordBytes))
	if err == nil {
		r.etag = object.info.ETag
		_ = json.Unmarshal(content, &r)
	}
	return r, err
}

// write replaces the version of the lock object that r was read from.
func (l *Lease) write(ctx context.Context, r record) error {
	r.Nonce = rand.Text()
	content, _ := json.Marshal(r) // a record is always encodable
	started := time.Now()
	err := l.bucket.put(ctx, l.path, content, r.etag)
	if err == nil {
		l.renewed = started
	}
	return err
}

// abortUploads deletes the parts that earlier holders have left in a directory. Errors are ignored, because parts only cost space.
func (b *Bucket) abortUploads(ctx context.Context, dir string) {
	prefix := Key(b.Join(dir, ""))
	for upload := range b.core.ListIncompleteUploads(ctx, b.name, prefix, true) {
		if _, _, ok := backup.ParseFileName(strings.TrimPrefix(upload.Key, prefix)); ok {
			_ = b.core.AbortMultipartUpload(ctx, b.name, upload.Key, upload.UploadID)
		}
	}
}
