package main_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/connectraft/connect/internal/test/fulltest"
)

// TestOfflineCommandsKeepTheOwner runs commands as root on the data directory of a node that runs as another user.
func TestOfflineCommandsKeepTheOwner(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	dir := t.TempDir()
	file, data, config := filepath.Join(dir, "all.backup"), filepath.Join(dir, "data"), filepath.Join(dir, "cluster.toml")
	if err := os.Mkdir(data, 0o700); err != nil {
		t.Fatal(err)
	}
	const owner = 65532
	if err := os.Chown(data, owner, owner); err != nil || os.Geteuid() != 0 {
		t.Skip("requires root, with the right to change the owner of a file:", err)
	}

	f := newFake(t, 1)
	f.nodes[1].server.Close()
	restorable(t, file)
	expect(t, 0, "init", "127.0.0.1", "127.0.0.1", "127.0.0.1", "-o", config)
	for _, command := range [][]string{
		{"restore", file, "--config", config, "--id", "1", "--data", data},
		{"recover", "--apply", "--abandon-living", "--admin=" + f.address(1), data},
	} {
		expect(t, 0, command...)
		err := filepath.Walk(data, func(path string, info fs.FileInfo, err error) error {
			if err == nil && int(info.Sys().(*syscall.Stat_t).Uid) != owner {
				return errors.New(path + " has a different owner from the data directory")
			}
			return err
		})
		if err != nil {
			t.Errorf("after connect %s: %v", command[0], err)
		}
	}
}

func TestRestoreKeepsTheOwnerOfALinkedWAL(t *testing.T) {
	t.Parallel()
	dir, data, volume := t.TempDir(), t.TempDir(), t.TempDir()
	const owner = 65532
	if err := errors.Join(os.Chown(data, owner, owner), os.Chown(volume, owner, owner)); err != nil || os.Geteuid() != 0 {
		t.Skip("requires root, with the right to change the owner of a file:", err)
	}
	must(os.Symlink(volume, filepath.Join(data, "wal")))

	file, config := filepath.Join(dir, "all.backup"), filepath.Join(dir, "cluster.toml")
	restorable(t, file)
	expect(t, 0, "init", "127.0.0.1", "-o", config)
	if r := expect(t, 0, "restore", file, "--config", config, "--id=1", "--data", data); strings.Contains(r.stderr, "warning") {
		t.Error(r.stderr)
	}

	info, err := os.Stat(filepath.Join(volume, "superblock.a"))
	must(err)
	if got := info.Sys().(*syscall.Stat_t).Uid; got != owner {
		t.Errorf("the WAL belongs to user %d", got)
	}
}
