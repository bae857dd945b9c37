package walcmd

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/connectraft/connect/internal/engine/identity/generation"
	"github.com/connectraft/connect/internal/operate/offline"
	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/system/datadir"
	"github.com/connectraft/connect/wal"
)

func newStat() *cobra.Command {
	return newInspect("stat", "Print statistics about a log", `List each segment file with its use, size, live
bytes (entries not yet compacted) and frame count, followed by the other files. For each group, show the first and
last index, commit index, term, vote, size, floor (the last index that the superblock records as
durable) and whether the group is fenced.`,
		func(n *inspection) error { return n.read(nil, n.stat) })
}

// otherFile is a file of the log that is no segment.
type otherFile struct {
	File  string `json:"file"`
	Bytes int64  `json:"bytes"`
}

// stated is the object of stat --json.
type stated struct {
	verified
	OtherFiles []otherFile `json:"other_files"`
	UUID       string      `json:"uuid,omitempty"`
}

func (n *inspection) stat(r *wal.Report) error {
	others, err := otherFiles(n.dir)
	if err != nil {
		return err
	}
	uuid := n.uuid(r)
	if n.json {
		return n.printJSON(stated{n.verified(r), others, uuid})
	}
	printDamage(n.OutOrStdout(), r)
	n.printf("cluster %q, node %d, incarnation %d\n", r.ClusterID, r.NodeID, r.Incarnation)
	if uuid != "" {
		n.printf("cluster UUID %s\n", uuid)
	}
	n.printFloor(r)
	n.printf("%s in segments, %s live\n\n", overview.Bytes(r.DiskBytes), overview.Bytes(r.LiveBytes))
	n.printFiles(r, others)
	n.printf("\n")
	n.printGroups(r)
	return nil
}

// uuid returns the UUID of the log's cluster, or "" if the log is empty or the UUID is unreadable.
func (n *inspection) uuid(r *wal.Report) string {
	g, err := generation.Before(filepath.Join(n.dir, ".."))
	if err != nil || len(r.Groups) == 0 {
		return ""
	}
	uuid, _ := offline.ReadUUID(n.dir, r.ClusterID, g) // the rest of the report is still useful
	return uuid
}

// otherFiles lists what is in the directory besides segments.
func otherFiles(dir string) ([]otherFile, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	others := []otherFile{}
	for _, entry := range entries {
		if strings.HasSuffix(entry.Name(), datadir.Segment) {
			continue
		}
		info, err := entry.Info()
		if errors.Is(err, fs.ErrNotExist) {
			continue // the file was deleted meanwhile
		}
		if err != nil {
			return nil, err
		}
		others = append(others, otherFile{entry.Name(), info.Size()})
	}
	return others, nil
}

// table writes aligned columns; rows end with a tab and a newline.
func (n *inspection) table(rows func(line func(cells ...any))) {
	w := tabwriter.NewWriter(n.OutOrStdout(), 0, 0, 2, ' ', tabwriter.AlignRight)
	rows(func(cells ...any) {
		for _, cell := range cells {
			_, _ = fmt.Fprintf(w, "%v\t", cell)
		}
		_, _ = fmt.Fprintln(w)
	})
	_ = w.Flush()
}

func (n *inspection) printFiles(r *wal.Report, others []otherFile) {
	n.table(func(line func(cells ...any)) {
		line("FILE", "USE", "BYTES", "LIVE", "FRAMES", "END")
		for _, s := range r.Segments {
			line(s.File, s.Use, s.Bytes, s.LiveBytes, s.Frames, s.End)
		}
		for _, o := range others {
			line(o.File, "-", o.Bytes, "-", "-", "-")
		}
	})
}

func (n *inspection) printGroups(r *wal.Report) {
	n.table(func(line func(cells ...any)) {
		line("GROUP", "FIRST", "LAST", "COMMIT", "TERM", "VOTE", "BYTES", "FLOOR", "FENCED")
		for _, g := range r.Groups {
			line(g.Group, g.FirstIndex, g.LastIndex, g.Commit, g.Term, g.Vote, g.Bytes, g.Floor,
				g.Fenced)
		}
	})
}
