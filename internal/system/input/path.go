package input

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// PathFlaw is Flaw for the path of a file or directory that may have to be created. Only the part that does not exist counts:
// a directory with a strange name may hold the data of a node, which must still find it.
func PathFlaw(path string) string {
	f := Flaw(path)
	if f == "" {
		return ""
	}
	there := path
	for isMissing(there) && there != filepath.Dir(there) {
		there = filepath.Dir(there)
	}
	if Flaw(there) != "" {
		return ""
	}
	return f
}

func isMissing(path string) bool {
	_, err := os.Lstat(path)
	return err != nil && !errors.Is(err, fs.ErrPermission) // Windows has another error for a name with quotes
}

// WhyUnreadable describes the error of reading a file, without its path.
func WhyUnreadable(path string, err error) string {
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		err = e.Err
	}
	if errors.Is(err, fs.ErrNotExist) {
		return err.Error() + WhyMissing(path)
	}
	return err.Error()
}

// WhyMissing returns what to add to "no such file or directory", which may be nothing.
func WhyMissing(path string) string {
	if f := PathFlaw(path); f != "" {
		return " (the path " + f + ")"
	}
	if target, err := os.Readlink(path); err == nil {
		return fmt.Sprintf(" (broken symbolic link to %q)", target)
	}
	if dir, err := os.Getwd(); err == nil && !filepath.IsAbs(path) {
		return fmt.Sprintf(" (relative to the working directory %q)", dir)
	}
	return ""
}
