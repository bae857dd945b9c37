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

// rotateLogs rotates all WAL segments as logrotate would, and starts the nodes on the empty files.
func rotateLogs(d *drill) {
	kill(1, 2, 3)(d)
	for _, path := range d.logFiles("*.wal") {
		d.must(os.Rename(path, path+".1"))
		d.must(os.WriteFile(path, nil, 0o600))
	}
	d.StartAll()
}

// restoreSegments checks that the tools report the rotated files, and then restores their names.
func restoreSegments(d *drill) {
	kill(1, 2, 3)(d)
	for _, command := range []string{"connect wal verify", "connect recover --apply" + d.flags} {
		if d.try(command+" "+overview.ShellQuote(d.Nodes[0].Dir)) != 1 || !strings.Contains(d.shown, "0000000000000001.wal.1") {
			d.t.Errorf("%s: want exit code 1 and the name of the rotated segment, got:\n%s", command, d.shown)
		}
	}
	for _, path := range d.logFiles("*.wal.1") {
		d.must(os.Rename(path, strings.TrimSuffix(path, ".1")))
	}
	d.StartAll()
}

func rotatedRows() []row {
	return []row{
		{situation: overview.LogsLost, variant: "rotated", cause: rotateLogs, advice: "restore their original names", manualFix: restoreSegments,
			command: statusWait},
	}
}
