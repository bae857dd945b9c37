package trial

import (
	"io/fs"
	"path/filepath"

	"github.com/connectraft/connect/bench/machine"
)

// Servers is a [System] that runs in its own processes, so its memory can be measured apart from the
// load's.
type Servers interface {
	System
	// Processes returns their ids.
	Processes() []int
}

// Footprint is the peak resource use of [Servers] during a row, sampled once a second.
type Footprint struct {
	Memory int64 `json:"memory_bytes"` // resident, of all processes
	Disk   int64 `json:"disk_bytes"`   // of all files
}

// watcher samples the footprint of a system.
type watcher struct {
	system    System
	directory string
	most      Footprint
}

// look takes one sample. It does nothing for a system that runs in this process.
func (w *watcher) look() {
	servers, ok := w.system.(Servers)
	if !ok {
		return
	}
	var now Footprint
	for _, id := range servers.Processes() {
		now.Memory += machine.Resident(id)
	}
	// A file may go while the directory is read.
	_ = filepath.WalkDir(w.directory, func(_ string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return nil
		}
		if info, err := entry.Info(); err == nil {
			now.Disk += info.Size()
		}
		return nil
	})
	w.most.Memory, w.most.Disk = max(w.most.Memory, now.Memory), max(w.most.Disk, now.Disk)
}
