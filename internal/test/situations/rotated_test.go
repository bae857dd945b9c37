package situations

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/connectraft/connect/internal/operate/overview"
)

func (d *drill) logFiles(pattern string) (paths []string) {
	for _, n := range d.Nodes {
		found, err := filepath.Glob(filepath.Join(n.Dir, "wal", pattern))
		d.must(err)
		paths = append(paths, found...)
	}
	return paths
}

// rotateLogs does to all segments what logrotate does to text files, and starts the nodes on the empty ones.
func rotateLogs(d *drill) {
	kill(1, 2, 3)(d)
	for _, path := range d.logFiles("*.wal") {
		d.must(os.Rename(path, path+".1"))
		d.must(os.WriteFile(path, nil, 0o600))
	}
	d.StartAll()
}

// putSegmentsBack also checks that the tools name the files first.
func putSegmentsBack(d *drill) {
	kill(1, 2, 3)(d)
	for _, command := range []string{"connect wal verify", "connect recover --apply" + d.flags} {
		if d.try(command+" "+overview.ShellQuote(d.Nodes[0].Dir)) != 1 || !strings.Contains(d.shown, "0000000000000001.wal.1") {
			d.t.Errorf("%s:\n%s", command, d.shown)
		}
	}
	for _, path := range d.logFiles("*.wal.1") {
		d.must(os.Rename(path, strings.TrimSuffix(path, ".1")))
	}
	d.StartAll()
}

func rotatedRows() []row {
	return []row{
		{situation: overview.LogsLost, variant: "rotated", cause: rotateLogs, says: "restore their original names", byHand: putSegmentsBack,
			command: waits},
	}
}
