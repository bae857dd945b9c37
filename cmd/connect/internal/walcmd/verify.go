package walcmd

import (
	"github.com/spf13/cobra"

	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/internal/system/vfs"
	"github.com/connectraft/connect/wal"
)

func newVerify() *cobra.Command {
	return newInspect("verify", "Check a log for corruption", `Verify the checksums of all frames
and entries, that the frame sequence has no gaps, and that all data that the superblock records as durable
is present. A node runs the same checks when it opens the log. Each corruption is reported with its
file, offset, group, lost entries, and the expected and actual values. An invalid region that causes
no data loss is reported, but does not count as corruption.`,
		func(n *inspection) error { return n.read(nil, n.verify) })
}

// verified is the object of verify --json.
type verified struct {
	Dir     string  `json:"dir"`
	Whole   bool    `json:"whole"`
	Seconds float64 `json:"seconds"`
	*wal.Report
}

func (n *inspection) verified(r *wal.Report) verified {
	return verified{Dir: n.dir, Whole: r.Intact(), Seconds: n.took.Seconds(), Report: r}
}

func (n *inspection) verify(r *wal.Report) error {
	if n.json {
		return n.printJSON(n.verified(r))
	}
	printDamage(n.OutOrStdout(), r)
	n.printf("%d frames with %d entries of %d groups in %d segments\n", r.Frames, r.Entries,
		len(r.Groups), len(r.Segments))
	n.printFloor(r)
	n.printf("%s in %.2f s, %s/s\n", overview.Bytes(r.ReadBytes), n.took.Seconds(),
		overview.Bytes(int64(float64(r.ReadBytes)/max(n.took.Seconds(), 1e-6))))
	if r.Intact() {
		n.printf("%s is intact\n", n.dir)
	} else {
		if files := private.Static[wal.Log]().DescribeStrayFiles(vfs.OS{}, n.dir); files != "" {
			n.printf("%s\n", files)
		}
		n.printf("%s is CORRUPTED\n", n.dir)
	}
	return nil
}

func (n *inspection) printFloor(r *wal.Report) {
	f := r.Floor
	if f == nil {
		n.printf("floor: no valid superblock\n")
		return
	}
	closed := "in use or not closed cleanly"
	if f.Clean {
		closed = "closed"
	}
	n.printf("floor: frames below %d are durable, up to offset %d of %s (superblock %d, %s)\n", f.NextSequence,
		f.Offset, f.File, f.Counter, closed)
	n.printf("the log ends before frame %d\n", r.NextSequence)
}
