package vfs

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

// Remedy tells an operator what to do about an error with a file in dir, a directory that belongs to this process. It
// returns "" unless the cause is a read-only file system, or the owner or the mode of a file.
func Remedy(err error, dir string) string {
	if errors.Is(err, syscall.EROFS) {
		return "remount the file system read-write; if it became read-only unexpectedly, check the disk first"
	}
	if e, ok := errors.AsType[*fs.PathError](err); ok && errors.Is(e, fs.ErrPermission) {
		return accessRemedy(e.Path, dir, os.Geteuid())
	}
	return ""
}

// accessRemedy looks for what keeps a user from writing to path, at path and in its parents up to dir. It names
// that, and ends with a command for a shell that corrects all of dir, or of the link in it that leads to path.
// It returns "" if it finds nothing.
func accessRemedy(path, dir string, user int) string {
	path, pathErr := filepath.Abs(path)
	dir, dirErr := filepath.Abs(dir)
	if pathErr != nil || dirErr != nil {
		return ""
	}

	// The commands do not follow a link below dir, so they must name it instead.
	for p := path; strings.HasPrefix(p, dir+string(filepath.Separator)); p = filepath.Dir(p) {
		if _, err := os.Readlink(p); err == nil {
			dir = p
		}
	}

	// With the slash at its end, the commands follow a link to the directory.
	quoted := "'" + strings.ReplaceAll(dir, "'", `'\''`) + "/'"
	for ; path == dir || strings.HasPrefix(path, dir+string(filepath.Separator)); path = filepath.Dir(path) {
		info, err := os.Stat(path)
		if err != nil {
			continue
		}
		need := fs.FileMode(0o6)
		if info.IsDir() {
			need = 0o7
		}
		mode := info.Mode().Perm()
		switch owner, ok := ownerOf(info); {
		case !ok:
			return ""
		case owner == user && mode>>6&need != need:
			return fmt.Sprintf("%s has mode %04o: chmod -R u+rwX %s", path, mode, quoted)
		case owner != user && mode>>3&need != need && mode&need != need:
			return fmt.Sprintf("%s belongs to user %d, and this process runs as user %d; if that is the right user: chown -R %d %s",
				path, owner, user, user, quoted)
		}
	}
	return ""
}
