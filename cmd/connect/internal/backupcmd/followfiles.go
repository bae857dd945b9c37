package backupcmd

import (
	"errors"
	"os"
	"path/filepath"
)

// checksPerStep bounds how many files of the log a step checks. At the default of --whole, a pass takes up to 8 steps.
const checksPerStep = 500

// errLockLost says that the directory, or its lock file, is no longer the one that this process has locked.
var errLockLost = errors.New("the directory or its lock file was deleted or replaced")

// checkFiles detects files that another program has deleted. It requests a whole backup if the newest state needs one of them.
func (c *chain) checkFiles() error {
	lock, err := os.Stat(filepath.Join(c.dir, lockName))
	isReplaced := err == nil && !os.SameFile(lock, c.lock)
	if isReplaced || errors.Is(err, os.ErrNotExist) {
		return errLockLost
	}
	if c.keep > 0 && isMissing(filepath.Join(c.dir, keepName)) {
		c.recordKeep()
	}
	if c.taken != nil || len(c.needed) == 0 { // a whole backup in progress replaces these files, and prunes them
		return nil
	}
	for _, path := range c.nextToCheck() {
		if isMissing(path) {
			c.Say("%s was deleted: taking a full backup", path)
			c.needed, c.wants = nil, true
			break
		}
	}
	return nil
}

// nextToCheck returns the whole backup, and the next of the needed files in round-robin order.
func (c *chain) nextToCheck() []string {
	paths := []string{c.needed[0]}
	for range min(len(c.needed), checksPerStep) {
		c.lastCheck = (c.lastCheck + 1) % len(c.needed)
		paths = append(paths, c.needed[c.lastCheck])
	}
	return paths
}
