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

// keepName is the file of a followed directory that has the last value of --keep. A start without the flag must not
// delete the history.
const keepName = "keep"

// settleKeep records the given value of --keep, or recalls the last one if given is nil.
func (c *chain) settleKeep(given *time.Duration) error {
	path := filepath.Join(c.dir, keepName)
	text, err := os.ReadFile(path)
	if err == nil {
		c.keep, err = parsePeriod(strings.TrimSpace(string(text)))
	}
	switch {
	case given != nil:
		c.wants = c.wants || *given < c.keep // the attempt frees the space, which the operator may be waiting for
		c.keep = *given
		c.recordKeep()
	case err != nil && !errors.Is(err, os.ErrNotExist):
		return cli.Failf("cannot read the retention period from %s (%w): specify --keep", path, err)
	case c.keep > 0:
		c.Say("retaining %s of history (previous --keep setting)", ageText(c.keep))
	}
	return nil
}

// recordKeep writes the value of --keep to the directory.
func (c *chain) recordKeep() {
	if err := vfs.ReplaceFile(vfs.OS{}, filepath.Join(c.dir, keepName), []byte(c.keep.String()+"\n")); err != nil {
		c.Say("failed to save the --keep setting; specify it again at the next start: %v", err)
	}
}

// prune removes what is no longer to be kept, after an attempt at a whole backup. While the cluster is down or has been
// replaced, the attempts fail and nothing is removed. A full disk is the exception, or it would stay full.
func (c *chain) prune(w *wholeTaken) error {
	now := time.Now()
	switch {
	case w.err == nil && c.keep == 0:
		return timeline.RemoveBefore(c.dir, w.number)
	case w.err == nil && w.Taken.Before(now): // one clock that is ahead must not delete the history
		return timeline.Prune(c.dir, w.Taken.Add(-c.keep))
	case w.err == nil, errors.Is(w.err, syscall.ENOSPC):
		return timeline.Prune(c.dir, now.Add(-c.keep))
	}
	return nil
}
