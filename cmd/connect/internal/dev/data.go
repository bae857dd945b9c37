package dev

import (
	"debug/buildinfo"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/connectraft/connect/cmd/connect/internal/cli"
	"github.com/connectraft/connect/cmd/connect/internal/clusterfile"
	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/system/datadir"
	"github.com/connectraft/connect/internal/system/vfs"
	"github.com/connectraft/connect/wal"
)

func dataOf(id uint64) string { return filepath.Join(clusterfile.DevDir, strconv.FormatUint(id, 10)) }
func logOf(id uint64) string  { return dataOf(id) + ".log" }

// lockDev creates DevDir and locks it against other instances of connect dev.
func lockDev() (io.Closer, error) {
	if err := os.MkdirAll(clusterfile.DevDir, 0o755); err != nil {
		return nil, cli.Failf("%w", err)
	}
	lock, err := vfs.OS{}.Lock(filepath.Join(clusterfile.DevDir, "lock"))
	if errors.Is(err, vfs.ErrLocked) {
		return nil, cli.Failf("another connect dev is running in this directory and using the data in %s: stop it first", clusterfile.DevDir)
	}
	if err != nil {
		return nil, cli.Failf("%w", err)
	}
	return lock, nil
}

// devNodeIDs returns the IDs in the cluster file, plus those of former members whose log and data remain in DevDir.
func devNodeIDs(cfg *config.Config) (list []uint64) {
	for _, m := range cfg.Members {
		list = append(list, m.ID)
	}
	entries, _ := os.ReadDir(clusterfile.DevDir) // lockDev has just written there
	for _, e := range entries {
		id, err := strconv.ParseUint(e.Name(), 10, 64)
		if err == nil && !slices.Contains(list, id) && cli.Exists(logOf(id)) && cli.Exists(datadir.WALPath(dataOf(id))) {
			list = append(list, id)
		}
	}
	return list
}

// nodesInUse returns the nodes whose WAL is locked, by a manually started process or an orphan of an earlier run.
func nodesInUse(cfg *config.Config) (list []uint64) {
	for _, id := range devNodeIDs(cfg) {
		lock, err := wal.Lock(vfs.OS{}, datadir.WALPath(dataOf(id)))
		if err == nil {
			_ = lock.Close() // nothing was written
		}
		if errors.Is(err, wal.ErrLocked) {
			list = append(list, id)
		}
	}
	return list
}

// removeData deletes the nodes' data and logs. Other files in DevDir are preserved.
func removeData(cfg *config.Config) error {
	foreign := func(path string) error {
		return fmt.Errorf("%s was not created by connect dev, so nothing was removed: move it away", path)
	}
	var dirs, files []string
	for _, id := range devNodeIDs(cfg) {
		hasRun := cli.Exists(logOf(id)) || cli.Exists(datadir.WALPath(dataOf(id)))
		if info, err := os.Lstat(dataOf(id)); err == nil && (!info.IsDir() || !hasRun) {
			return foreign(dataOf(id))
		}
		dirs, files = append(dirs, dataOf(id)), append(files, logOf(id))
	}
	files = append(files, filepath.Join(clusterfile.DevDir, "owner")) // last, in case deleting the data fails
	for _, path := range files {
		if info, err := os.Lstat(path); err == nil && !info.Mode().IsRegular() {
			return foreign(path)
		}
	}
	for _, path := range slices.Concat(dirs, files) {
		if err := os.RemoveAll(path); err != nil {
			return err
		}
	}
	return nil
}

// checkDataOwner rejects data written by a different program, because the nodes would stop at the first unknown command in the
// log. A program is identified by its main package. The check is skipped if that package is unknown, or if the data comes from an
// earlier release that did not record it.
func checkDataOwner(binary string) error {
	info, err := buildinfo.ReadFile(binary)
	if err != nil || info.Path == "" || info.Path == "command-line-arguments" {
		return nil
	}
	file := filepath.Join(clusterfile.DevDir, "owner")
	logs, err := filepath.Glob(filepath.Join(clusterfile.DevDir, "*", datadir.WAL))
	if err == nil && len(logs) == 0 {
		err = os.WriteFile(file, []byte(info.Path), 0o644)
	}
	if err != nil {
		return cli.Failf("%w", err)
	}
	owner, err := os.ReadFile(file)
	switch {
	case errors.Is(err, os.ErrNotExist):
		return nil
	case err != nil:
		return cli.Failf("%w", err)
	case string(owner) != info.Path:
		return cli.Failf("%s contains data of %s, which %s cannot read: if the program was renamed, remove only %s; "+
			"if you no longer need the data, discard it with connect dev --fresh", clusterfile.DevDir, owner, info.Path, file)
	}
	return nil
}
