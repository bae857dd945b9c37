package backupcmd

import (
	"errors"
	"os"
	"path/filepath"
)

// checksPerStep limits the log files checked per step. With the default --whole, checking all files takes up to 8 steps.
const checksPerStep = 500

var errLockLost = errors.New("the directory or its lock file was deleted or replaced")

// checkFiles detects files deleted by another process, and schedules a full backup if the latest state depends on one.
func (c *chain) checkFiles() error {
	lock, err := os.Stat(filepath.Join(c.dir, lockName))
	isReplaced := err == nil && !os.SameFile(lock, c.lock)
	if isReplaced || errors.Is(err, os.ErrNotExist) {
		return errLockLost
	}
	if c.keep > 0 && isMissing(filepath.Join(c.dir, keepName)) {
		c.saveRetention()
	}
	if c.fullDone != nil || len(c.needed) == 0 { // a full backup in progress replaces and prunes these files
		return nil
	}
	for _, path := range c.nextToCheck() {
		if isMissing(path) {
			c.Logf("%s was deleted: taking a full backup", path)
			c.needed, c.needsFull = nil, true
			break
		}
	}
	return nil
}

// nextToCheck returns the full backup and the next batch of needed files, in round-robin order.
func (c *chain) nextToCheck() []string {
	paths := []string{c.needed[0]}
	for range min(len(c.needed), checksPerStep) {
		c.lastCheck = (c.lastCheck + 1) % len(c.needed)
		paths = append(paths, c.needed[c.lastCheck])
	}
	return paths
}
