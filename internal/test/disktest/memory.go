package disktest

import "os"

// PreferMemory makes testing.T.TempDir use a file system in memory, if the machine has a suitable one, and reports
// whether it does. It is for TestMain of packages whose tests cannot observe an fsync, which costs them more CPU time
// than anything else. If GOTMPDIR is set, the tests use that directory.
func PreferMemory() bool {
	if os.Getenv("GOTMPDIR") != "" {
		return false
	}
	dir, ok := memoryDir()
	if !ok {
		return false
	}
	return os.Setenv("GOTMPDIR", dir) == nil
}
