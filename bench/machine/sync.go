package machine

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/connectraft/connect/internal/system/vfs"
)

// Sync is the latency of writing and fsyncing 4 KiB in a preallocated file. It is a lower bound for a durable write.
type Sync struct {
	P50 float64 `json:"p50_ms"`
	P99 float64 `json:"p99_ms"`
}

func measureSync(directory string) (_ Sync, err error) {
	const (
		block  = 4 << 10
		blocks = 500
	)
	path := filepath.Join(directory, "sync")
	file, err := vfs.OS{}.OpenFile(path, os.O_CREATE|os.O_RDWR)
	if err != nil {
		return Sync{}, err
	}
	defer func() { err = errors.Join(err, file.Close(), os.Remove(path)) }()
	data := make([]byte, block)
	for i := range data {
		data[i] = byte(i) // Some devices optimize writes of zeros.
	}
	// The first round allocates the file's blocks and is not measured.
	var latencies []time.Duration
	for round := range 2 {
		for i := range blocks {
			start := time.Now()
			if _, err := file.WriteAt(data, int64(i*block)); err != nil {
				return Sync{}, err
			}
			if round == 0 {
				continue
			}
			if err := file.SyncData(); err != nil {
				return Sync{}, err
			}
			latencies = append(latencies, time.Since(start))
		}
		if err := file.Sync(); err != nil {
			return Sync{}, err
		}
	}
	slices.Sort(latencies)
	at := func(percent int) float64 { return latencies[len(latencies)*percent/100].Seconds() * 1e3 }
	return Sync{P50: at(50), P99: at(99)}, nil
}
