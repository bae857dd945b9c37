package backupcmd

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/connectraft/connect/cmd/connect/internal/cli"
	"github.com/connectraft/connect/internal/operate/timeline"
	"github.com/connectraft/connect/internal/vfs"
)

// keepName is the file that stores the last --keep value, so that a restart without the flag does not delete the history.
const keepName = "keep"

// initRetention saves the given --keep value, or loads the previous one if given is nil.
func (c *chain) initRetention(given *time.Duration) error {
	path := filepath.Join(c.dir, keepName)
	text, err := os.ReadFile(path)
	if err == nil {
		c.keep, err = parsePeriod(strings.TrimSpace(string(text)))
	}
	switch {
	case given != nil:
		c.needsFull = c.needsFull || *given < c.keep // a full backup triggers pruning, which frees the space now
		c.keep = *given
		c.saveRetention()
	case err != nil && !errors.Is(err, os.ErrNotExist):
		return cli.Failf("cannot read the retention period from %s (%w): specify --keep", path, err)
	case c.keep > 0:
		c.Logf("retaining %s of history (previous --keep setting)", ageText(c.keep))
	}
	return nil
}

func (c *chain) saveRetention() {
	if err := vfs.ReplaceFile(vfs.OS{}, filepath.Join(c.dir, keepName), []byte(c.keep.String()+"\n")); err != nil {
		c.Logf("failed to save the --keep setting; specify it again at the next start: %v", err)
	}
}

// prune deletes expired files after a full backup attempt. A failed attempt deletes nothing, which preserves the history while
// the cluster is down or replaced. The exception is a full disk, which would otherwise stay full.
func (c *chain) prune(w *fullResult) error {
	now := time.Now()
	switch {
	case w.err == nil && c.keep == 0:
		return timeline.RemoveBefore(c.dir, w.number)
	case w.err == nil && w.Taken.Before(now): // use the earlier clock, so that skew cannot delete the history
		return timeline.Prune(c.dir, w.Taken.Add(-c.keep))
	case w.err == nil, errors.Is(w.err, syscall.ENOSPC):
		return timeline.Prune(c.dir, now.Add(-c.keep))
	}
	return nil
}
