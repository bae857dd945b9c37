package situations

import (
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/test/proctest"
)

func TestTightWALVolumeWarns(t *testing.T) {
	proctest.Long(t)
	const volumeBytes, warning = 16 << 20, "warning: the WAL's volume is low on space"
	d := newParallelDrill(t, &row{})
	n := d.Nodes[0]
	volume, wal := d.mountFor(n, "size="+strconv.Itoa(volumeBytes)), filepath.Join(n.Dir, "wal")
	d.must(os.CopyFS(filepath.Join(volume, "wal"), os.DirFS(wal)))
	d.must(os.RemoveAll(wal))
	d.must(os.Symlink(filepath.Join(volume, "wal"), wal))
	d.StartAll()
	d.Ready()

	gauge := func(name string) float64 {
		_, metrics := n.Get("/metrics")
		match := regexp.MustCompile(`(?m)^` + name + ` (.*)$`).FindSubmatch(metrics)
		if match == nil {
			t.Fatalf("there is no metric %s", name)
		}
		value, err := strconv.ParseFloat(string(match[1]), 64)
		d.must(err)
		return value
	}
	free := gauge("connect_log_free_bytes")
	if data := gauge("connect_disk_free_bytes"); free > volumeBytes || data <= volumeBytes {
		t.Fatalf("free bytes: %.0f for the WAL and %.0f for the data directory; want only the first to be that of the volume", free, data)
	}

	filler := filepath.Join(volume, "filler") // leaves space for two more segments
	d.must(os.WriteFile(filler, make([]byte, int(free)-600<<10), 0o600))
	d.await("status warns", func() bool {
		d.connect("status")
		return strings.Contains(d.shown, warning)
	})
	d.write()

	d.must(os.Remove(filler))
	d.await("the warning has ended", func() bool {
		d.connect("status")
		return !strings.Contains(d.shown, warning)
	})
}
