package recovery_test

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/connectraft/connect/internal/operate/recovery"
)

// A directory that cannot be renamed, as a mount point cannot, is emptied into a directory inside it. Here a file has its new
// name. An earlier attempt may have moved a part already, and a node that was started since has made that part anew.
func TestDirectoryThatCannotBeRenamed(t *testing.T) {
	t.Parallel()
	for name, moved := range map[string][]string{"at once": nil, "after an interruption": {"snap"}} {
		t.Run(name, func(t *testing.T) {
			one := (&disk{t: t, dir: filepath.Join(t.TempDir(), "1"), id: 1, groups: map[uint64]*history{
				1: {terms: []uint64{1, 1, 1}, commit: 4, voters: five}}}).write()
			two := (&disk{t: t, dir: filepath.Join(t.TempDir(), "2"), id: 2, groups: map[uint64]*history{
				1: {terms: []uint64{1, 1, 1}, commit: 3, voters: five, snap: 3}}}).write()
			first, err := read(t, one).Apply()
			one.must(err)
			aside := "2.before-" + string(first.Generation)
			inside := filepath.Join(two.dir, aside)
			two.must(os.WriteFile(filepath.Join(filepath.Dir(two.dir), aside), nil, 0o600))
			two.must(os.Mkdir(filepath.Join(two.dir, "lost+found"), 0o700))
			for _, part := range moved {
				two.must(os.MkdirAll(inside, 0o700))
				two.must(os.Rename(filepath.Join(two.dir, part), filepath.Join(inside, part)))
				two.must(os.Mkdir(filepath.Join(two.dir, part), 0o700))
			}
			if to := recovery.ArchivePath(two.dir); to != "" {
				t.Errorf("the directory still has its log, and counts as moved to %s", to)
			}

			result, err := read(t, one, two).Apply()
			two.must(err)
			if to := recovery.ArchivePath(two.dir); to != inside || result.Archived[two.dir] != inside {
				t.Errorf("moved to %q and found at %q, want %s", result.Archived[two.dir], to, inside)
			}
			left, err := filepath.Glob(filepath.Join(two.dir, "*"))
			if want := []string{inside, filepath.Join(two.dir, "lost+found")}; err != nil || !slices.Equal(left, want) {
				t.Errorf("the directory has %q (%v), want %q", left, err, want)
			}
			s, err := recovery.Read(inside)
			two.must(err)
			if g := s.Groups[1]; g.Last.Index != 4 || g.Unusable != "" {
				t.Errorf("what was moved is not whole: %+v", g)
			}
			two.id = 4 // another member begins on the same disk
			n, err := two.open()
			two.must(err)
			two.must(n.Close())
		})
	}
}

// When a part cannot be moved either, the directory keeps all of them.
func TestDirectoryThatCannotBeEmptied(t *testing.T) {
	t.Parallel()
	one := (&disk{t: t, dir: filepath.Join(t.TempDir(), "1"), id: 1, groups: map[uint64]*history{
		1: {terms: []uint64{1, 1}, commit: 3, voters: five}}}).write()
	two := (&disk{t: t, dir: filepath.Join(t.TempDir(), "2"), id: 2, groups: map[uint64]*history{
		1: {terms: []uint64{1, 1}, commit: 3, voters: five, snap: 3}}}).write()
	first, err := read(t, one).Apply()
	one.must(err)
	aside := "2.before-" + string(first.Generation)
	two.must(os.WriteFile(filepath.Join(filepath.Dir(two.dir), aside), nil, 0o600))
	two.must(os.MkdirAll(filepath.Join(two.dir, aside, "wal", "in the way"), 0o700))
	before := content(t, two.dir)
	if _, err := read(t, one, two).Apply(); err == nil {
		t.Error("no error")
	}
	if content(t, two.dir) != before {
		t.Error("the directory has changed")
	}
}
