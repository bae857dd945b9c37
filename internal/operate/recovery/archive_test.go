package recovery_test

import (
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"testing"

	"github.com/connectraft/connect/internal/operate/recovery"
)

// If a directory cannot be renamed, such as a mount point, its contents move into a subdirectory. Here a file occupies the new
// name. An earlier attempt may have moved some contents already, and a node started since then may have recreated them.
func TestDirectoryThatCannotBeRenamed(t *testing.T) {
	t.Parallel()
	for name, moved := range map[string][]string{"first attempt": nil, "after an interruption": {"snap"}} {
		t.Run(name, func(t *testing.T) {
			one := (&disk{t: t, dir: filepath.Join(t.TempDir(), "1"), id: 1, groups: map[uint64]*history{
				1: {terms: []uint64{1, 1, 1}, commit: 4, voters: five}}}).write()
			two := (&disk{t: t, dir: filepath.Join(t.TempDir(), "2"), id: 2, groups: map[uint64]*history{
				1: {terms: []uint64{1, 1, 1}, commit: 3, voters: five, snap: 3}}}).write()
			first, err := read(t, one).Apply()
			one.must(err)
			archiveName := "2.before-" + string(first.Generation)
			archiveDir := filepath.Join(two.dir, archiveName)
			two.must(os.WriteFile(filepath.Join(filepath.Dir(two.dir), archiveName), nil, 0o600))
			two.must(os.Mkdir(filepath.Join(two.dir, "lost+found"), 0o700))
			for _, part := range moved {
				two.must(os.MkdirAll(archiveDir, 0o700))
				two.must(os.Rename(filepath.Join(two.dir, part), filepath.Join(archiveDir, part)))
				two.must(os.Mkdir(filepath.Join(two.dir, part), 0o700))
			}
			if to := recovery.ArchivePath(two.dir); to != "" {
				t.Errorf("ArchivePath = %s while the directory still has its log, want none", to)
			}

			result, err := read(t, one, two).Apply()
			two.must(err)
			if to := recovery.ArchivePath(two.dir); to != archiveDir || result.Archived[two.dir] != archiveDir {
				t.Errorf("moved to %q and found at %q, want %s", result.Archived[two.dir], to, archiveDir)
			}
			left, err := filepath.Glob(filepath.Join(two.dir, "*"))
			if want := []string{archiveDir, filepath.Join(two.dir, "lost+found")}; err != nil || !slices.Equal(left, want) {
				t.Errorf("the directory has %q (%v), want %q", left, err, want)
			}
			s, err := recovery.Read(archiveDir)
			two.must(err)
			if g := s.Groups[1]; g.Last.Index != 4 || g.Unusable != "" {
				t.Errorf("archived group = %+v, want an intact log up to index 4", g)
			}
			two.id = 4 // another member starts on the same disk
			n, err := two.open()
			two.must(err)
			two.must(n.Close())
		})
	}
}

// If a directory cannot be renamed and one of its entries cannot be moved, Apply fails and leaves the directory unchanged.
func TestDirectoryThatCannotBeEmptied(t *testing.T) {
	t.Parallel()
	one := (&disk{t: t, dir: filepath.Join(t.TempDir(), "1"), id: 1, groups: map[uint64]*history{
		1: {terms: []uint64{1, 1}, commit: 3, voters: five}}}).write()
	two := (&disk{t: t, dir: filepath.Join(t.TempDir(), "2"), id: 2, groups: map[uint64]*history{
		1: {terms: []uint64{1, 1}, commit: 3, voters: five, snap: 3}}}).write()
	first, err := read(t, one).Apply()
	one.must(err)
	archiveName := "2.before-" + string(first.Generation)
	two.must(os.WriteFile(filepath.Join(filepath.Dir(two.dir), archiveName), nil, 0o600))
	two.must(os.MkdirAll(filepath.Join(two.dir, archiveName, "wal", "in the way"), 0o700))
	before := content(t, two.dir)
	if _, err := read(t, one, two).Apply(); err == nil {
		t.Error("Apply succeeded, want an error")
	}
	if content(t, two.dir) != before {
		t.Error("the directory has changed")
	}
}

// A rename would replace the link to the data directory with a plain directory at the next start.
func TestArchiveKeepsALinkedDirectory(t *testing.T) {
	t.Parallel()
	two, volume := recoverWithLink(t, ".")
	if target, _ := os.Readlink(two.dir); target != volume {
		t.Errorf("%s no longer links to its volume", two.dir)
	}
	if to := recovery.ArchivePath(two.dir); filepath.Dir(to) != two.dir {
		t.Errorf("archived in %q, want a subdirectory of %s", to, two.dir)
	}
}

// As in release 0.8, the recovery succeeds, and the old WAL remains reachable.
func TestArchiveTakesALinkedWALAlong(t *testing.T) {
	t.Parallel()
	two, volume := recoverWithLink(t, "wal")
	if target, _ := os.Readlink(filepath.Join(recovery.ArchivePath(two.dir), "wal")); target != volume {
		t.Errorf("the archived WAL links to %q, want %s", target, volume)
	}
}

// recoverWithLink recovers from two survivors. In the one that is archived, the given path is a link to volume.
func recoverWithLink(t *testing.T, path string) (archived *disk, volume string) {
	one := (&disk{t: t, dir: filepath.Join(t.TempDir(), "1"), id: 1, groups: map[uint64]*history{
		1: {terms: []uint64{1, 1}, commit: 3, voters: five}}}).write()
	two := (&disk{t: t, dir: filepath.Join(t.TempDir(), "2"), id: 2, groups: map[uint64]*history{
		1: {terms: []uint64{1, 1}, commit: 3, voters: five}}}).write()
	link, volume := filepath.Join(two.dir, path), filepath.Join(t.TempDir(), "volume")
	two.must(os.Rename(link, volume))
	linkErr := os.Symlink(volume, link)
	if _, err := os.Readlink(link); err != nil && runtime.GOOS == "windows" {
		t.Skip("Windows needs a privilege to create a symbolic link, and Wine reports success without creating it")
	}
	two.must(linkErr)

	_, err := read(t, one, two).Apply()
	two.must(err)
	return two, volume
}
