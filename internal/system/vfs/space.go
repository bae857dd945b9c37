package vfs

// Space describes a file system of the host.
type Space struct {
	Free, Total int64  // in bytes; Free is what this process may use
	Device      uint64 // the same for two directories that share the space
}
