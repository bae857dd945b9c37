package disktest

import "os"

// PreferMemory makes testing.T.TempDir use an in-memory file system if one is available, and reports whether it did. Call it
// from TestMain in packages whose tests do not depend on fsync, which would otherwise dominate their CPU time. It does not
// override GOTMPDIR.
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
