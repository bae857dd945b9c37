package boot

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/connectraft/connect/internal/system/datadir"
)

var errNotMounted = errors.New("not mounted")

// CheckMounted returns an error if the data directory has no WAL and belongs on a file system that is configured but not mounted.
// A node that created a WAL there would appear to have lost its disk, or serve an empty state if it is the only member. The mount
// would later hide its data.
//
// An existing WAL is always accepted, because the mount configuration may be outdated. The check is skipped on systems without
// /proc, and if waiting is disabled. root is the host's root directory.
func (w *Waiter) CheckMounted(root fs.FS, dataDir string) error {
	if w == nil || w.Limit == 0 {
		return nil
	}
	logDir := datadir.WALPath(dataDir)
	if files, _ := os.ReadDir(logDir); len(files) > 0 { // the node reports a directory that it cannot read
		return nil
	}
	if !filepath.IsAbs(logDir) {
		workDir, err := os.Getwd()
		if err != nil {
			return nil // the path cannot be resolved, so skip the check
		}
		if isShadowed(workDir) {
			return fmt.Errorf("server: data directory %s has no log, and a file system was mounted over the working directory "+
				"%s: change to that directory again, and start the node there", dataDir, workDir)
		}
		logDir = filepath.Join(resolve(workDir), logDir)
	}
	logDir = resolve(logDir)
	nearest := "" // the innermost active mount point that contains logDir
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

// isShadowed reports whether the path of the working directory no longer resolves to that directory.
func isShadowed(workDir string) bool {
	current, currentErr := os.Stat(".")
	byPath, err := os.Stat(workDir)
	return currentErr == nil && (errors.Is(err, fs.ErrNotExist) || err == nil && !os.SameFile(current, byPath))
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

// mountPoints returns the mount points in an fstab-formatted file, except those marked noauto.
func mountPoints(root fs.FS, file string) (points []string) {
	unescape := strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)
	for _, line := range lines(root, file) {
		fields := strings.Fields(line)
		isNoAuto := len(fields) > 3 && slices.Contains(strings.Split(fields[3], ","), "noauto")
		if len(fields) > 1 && !isNoAuto {
			points = append(points, unescape.Replace(fields[1]))
		}
	}
	return points
}

// lines returns the non-comment lines of a file. An unreadable file is treated as empty.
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
