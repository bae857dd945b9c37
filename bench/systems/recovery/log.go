package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/connectraft/connect/bench/machine"
	"github.com/connectraft/connect/internal/system/vfs"
	"github.com/connectraft/connect/wal"
)

// logFiles lists the WAL's segment files. The sizes exclude preallocated space.
type logFiles struct {
	names []string
	sizes []int64
	bytes int64 // sum of sizes
}

func findLog(directory string) (*logFiles, error) {
	report, err := wal.Inspect(wal.InspectOptions{FS: vfs.OS{}, Dir: directory})
	if err != nil {
		return nil, err
	}
	l := new(logFiles)
	for _, segment := range report.Segments {
		l.names = append(l.names, filepath.Join(directory, segment.File))
		l.sizes = append(l.sizes, segment.End)
		l.bytes += segment.End
	}
	return l, nil
}

// evict drops the log from the page cache.
func (l *logFiles) evict(ctx context.Context) error { return machine.Evict(ctx, l.names...) }

// read returns the time in seconds that it takes to read the log with a cold page cache.
func (l *logFiles) read(ctx context.Context) (float64, error) {
	if err := l.evict(ctx); err != nil {
		return 0, err
	}
	start := time.Now()
	for i, name := range l.names {
		if err := readFile(name, l.sizes[i]); err != nil {
			return 0, err
		}
	}
	return time.Since(start).Seconds(), nil
}

func readFile(name string, size int64) (err error) {
	file, err := os.Open(name)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	buffer := make([]byte, 1<<20)
	for size > 0 && err == nil {
		var n int
		n, err = file.Read(buffer[:min(size, int64(len(buffer)))])
		size -= int64(n)
	}
	return err
}
