//go:build unix

package access

import (
	"os"
	"syscall"
)

// giveTo sets the owner and group of file to those of other.
func giveTo(file *os.File, other os.FileInfo) error {
	stat, ok := other.Sys().(*syscall.Stat_t)
	if !ok {
		return nil
	}
	return file.Chown(int(stat.Uid), int(stat.Gid))
}
