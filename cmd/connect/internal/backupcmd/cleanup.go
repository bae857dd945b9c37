package backupcmd

import (
	"context"
	"errors"
	"os"
	"time"

	"github.com/connectraft/connect/cmd/connect/internal/cli"
	"github.com/connectraft/connect/internal/operate/backup"
	"github.com/connectraft/connect/internal/operate/timeline"
)

// cleanup is a request to delete files of a continuous backup. Cleanups read many files, so they run in
// the background. Only one runs at a time, because each relies on files that another might delete.
type cleanup struct {
	// verify, if set, is the latest full backup. Nothing is deleted unless it is intact.
	verify string
	// before, unless it is 0, is the number below which all files are deleted.
	before uint64
	// oldest, unless it is zero, is the earliest time that must remain restorable.
	oldest time.Time
	// needsSpace deletes one further full backup, because some file systems report freed space late.
	// canShorten permits one that is not redundant, and the history that depends on it.
	needsSpace, canShorten bool
}

type cleanupResult struct {
	err         error
	isUnusable  bool // the file in cleanup.verify cannot be restored
	isExhausted bool // space was needed, and no file may be deleted
}

// advanceCleanup handles the result of a finished cleanup, and starts the pending one. It returns only
// fatal errors.
func (c *chain) advanceCleanup(ctx context.Context) error {
	select {
	case r := <-c.cleanupDone:
		c.cleanupDone = nil
		if err := c.finishCleanup(ctx, r); err != nil {
			return err
		}
	default:
	}

	if c.cleanupDone == nil && c.pending != (cleanup{}) {
		request, done := c.pending, make(chan cleanupResult, 1)
		request.canShorten = c.canShorten()
		c.pending, c.cleanupDone = cleanup{}, done
		go func() { done <- c.clean(ctx, request) }()
	}
	return nil
}

func (c *chain) finishCleanup(ctx context.Context, r cleanupResult) error {
	c.isExhausted = r.isExhausted
	switch {
	case r.isUnusable:
		c.logFailure(ctx, "taking a full backup, because the latest one is unusable: %v", r.err)
		c.needsFull, c.hasGap, c.isFullUnusable = true, true, true
	case errors.Is(r.err, backup.ErrUnavailable):
		c.logFailure(ctx, "failed to delete old files, will retry: %v", r.err)
	case errors.Is(r.err, os.ErrNotExist), errors.Is(r.err, errUnconfirmedLock):
		// Each step checks the files and the lock.
	case r.err != nil:
		return cli.Failf("%w", r.err)
	}
	return nil
}

// clean executes a cleanup.
func (c *chain) clean(ctx context.Context, request cleanup) cleanupResult {
	if request.verify != "" {
		if _, err := verifyFile(c.store, request.verify); err != nil {
			isOutage := errors.Is(err, backup.ErrUnavailable) && !backup.IsArchived(err)
			return cleanupResult{err: err, isUnusable: !isOutage}
		}
	}

	err := c.expire(ctx, request)
	if err != nil || !request.needsSpace {
		return cleanupResult{err: err}
	}
	isFreed, err := c.freeSpace(ctx, request.canShorten)
	return cleanupResult{err: err, isExhausted: !isFreed}
}

var errUnconfirmedLock = errors.New("the lock may be lost")

// confirmLock precedes a deletion, because a successor may have a longer retention period.
func (c *chain) confirmLock(ctx context.Context) error {
	if c.lock.Confirm(ctx, 0) != nil {
		return errUnconfirmedLock
	}
	return nil
}

// expire deletes the history that has expired, and thins the rest.
func (c *chain) expire(ctx context.Context, request cleanup) error {
	if err := c.confirmLock(ctx); err != nil {
		return err
	}

	if request.before != 0 {
		return timeline.RemoveBefore(c.store, c.dir, request.before)
	}
	if request.oldest.IsZero() {
		return nil
	}
	if err := timeline.Prune(c.store, c.dir, request.oldest); err != nil {
		return err
	}
	return c.thinner.Thin(ctx)
}

// freeSpace deletes a redundant full backup, or else the oldest history. It reports whether it did.
func (c *chain) freeSpace(ctx context.Context, canShorten bool) (bool, error) {
	redundant, err := c.thinner.RemoveOne(ctx)
	if err != nil {
		return false, err
	}
	if redundant != "" {
		c.Logf("the disk is nearly full: deleted %s; all times remain restorable", redundant)
		return true, nil
	}
	if !canShorten {
		return false, nil
	}

	next, err := timeline.RemoveOldest(c.store, c.dir)
	if next != "" { // some files may be gone even after an error
		c.Logf("the disk is nearly full: deleted the history before %s; free some space to retain a day", next)
	}
	return next != "", err
}

// newThinner returns the thinner for the directory. Call it once the retention period is known.
func (c *chain) newThinner(ctx context.Context) *timeline.Thinner {
	remove := func(f backup.File) error {
		if err := c.confirmLock(ctx); err != nil { // again, because reading can take long
			return err
		}
		return c.store.Remove(c.dir, []string{f.Path})
	}
	return &timeline.Thinner{Store: c.store, Dir: c.dir, Keep: c.retention(), Remove: remove}
}
