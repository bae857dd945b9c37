package boot

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

var errNotMounted = errors.New("not mounted")

// CheckMounted returns an error if the data directory has no log and is on a file system that the machine is configured
// to mount and has not mounted. A node that began a log there would look as if it had lost its disk, or serve an empty
// state if it is the only member, and the mount would later hide what it has written.
//
// An existing log is always accepted, because the machine's configuration may be out of date. So is everything on a
// system without /proc, and if w does not wait. root is the root directory of the machine.
func (w *Waiter) CheckMounted(root fs.FS, dataDir string) error {
	if w == nil || w.Limit == 0 {
		return nil
	}
	logDir := filepath.Join(dataDir, "wal")
	if files, _ := os.ReadDir(logDir); len(files) > 0 { // the node reports a directory that it cannot read
		return nil
	}
	if !filepath.IsAbs(logDir) {
		work, err := os.Getwd()
		if err != nil {
			return nil // nothing is known
		}
		if isHidden(work) {
			return fmt.Errorf("server: data directory %s has no log, and a file system was mounted over the working directory "+
				"%s: change to that directory again, and start the node there", dataDir, work)
		}
		logDir = filepath.Join(resolve(work), logDir)
	}
	logDir = resolve(logDir)
	nearest := "" // the mount point of the file system that would get the log
	for _, point := range mountPoints(root, "proc/self/mounts") {
		if contains(point, logDir) && len(point) > len(nearest) {
			nearest = point
		}
	}
	if nearest == "" {
		return nil
	}
	for _, m := range configuredMounts(root) {
		if point := resolve(m.point); contains(point, logDir) && len(point) > len(nearest) {
			return fmt.Errorf("server: data directory %s has no log, and %s is %w, although /%s lists it: mount the disk, "+
				"or start the node once with -wait 0 if the node should not use that disk", dataDir, m.point, errNotMounted, m.file)
		}
	}
	return nil
}

// isHidden reports whether the name of the working directory now leads to another directory, or to none.
func isHidden(work string) bool {
	own, ownErr := os.Stat(".")
	named, err := os.Stat(work)
	return ownErr == nil && (errors.Is(err, fs.ErrNotExist) || err == nil && !os.SameFile(own, named))
}

// mount is a mount point, and the file that configures it.
type mount struct{ point, file string }

// configuredMounts returns the mount points in fstab and in the enabled mount units of systemd.
func configuredMounts(root fs.FS) (mounts []mount) {
	const fstab = "etc/fstab"
	for _, point := range mountPoints(root, fstab) {
		mounts = append(mounts, mount{point, fstab})
	}
	units, _ := fs.Glob(root, "etc/systemd/system/*/*.mount") // the pattern is valid
	for _, unit := range units {
		for _, line := range lines(root, unit) {
			if point, ok := strings.CutPrefix(line, "Where="); ok {
				mounts = append(mounts, mount{point, unit})
			}
		}
	}
	return mounts
}

// mountPoints returns the second column of a file in the format of fstab, except for file systems that are only mounted
// on request.
func mountPoints(root fs.FS, file string) (points []string) {
	unescape := strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)
	for _, line := range lines(root, file) {
		fields := strings.Fields(line)
		onRequest := len(fields) > 3 && slices.Contains(strings.Split(fields[3], ","), "noauto")
		if len(fields) > 1 && !onRequest {
			points = append(points, unescape.Replace(fields[1]))
		}
	}
	return points
}

// lines returns the lines of a file that are not comments. A file that cannot be read has none.
func lines(root fs.FS, file string) []string {
	text, _ := fs.ReadFile(root, file)
	all := strings.Split(string(text), "\n")
	for i := range all {
		all[i] = strings.TrimSpace(all[i])
	}
	return slices.DeleteFunc(all, func(line string) bool { return strings.HasPrefix(line, "#") })
}

// resolve follows the symbolic links in the part of a path that exists.
func resolve(path string) string {
	path = filepath.Clean(path)
	if target, err := filepath.EvalSymlinks(path); err == nil {
		return target
	}
	if parent := filepath.Dir(path); parent != path {
		return filepath.Join(resolve(parent), filepath.Base(path))
	}
	return path
}

// contains reports whether path is dir or below it.
func contains(dir, path string) bool {
	rel, err := filepath.Rel(dir, path)
	return err == nil && filepath.IsLocal(rel)
}
