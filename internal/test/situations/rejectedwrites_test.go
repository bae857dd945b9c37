package situations

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/test/proctest"
)

// fullSets lists every combination of three members, as bit masks. Consecutive ones differ in one member.
var fullSets = []int{0b001, 0b011, 0b010, 0b110, 0b111, 0b101, 0b100, 0b000}

// awaitStatusOfWrites waits until a large write on every member has the expected reply, and until the health column, the verdict and
// the advice of connect status all agree with it. rejection is the prefix of the error reply, or "" if writes must succeed.
func (d *drill) awaitStatusOfWrites(fullSet int, rejection string) {
	d.t.Helper()
	wantCode, wantReply := min(fullSet, 1), rejection
	if rejection == "" {
		wantReply = ":"
	}

	d.await(fmt.Sprintf("with the full members %03b, writes get %q and status agrees", fullSet, wantReply), func() bool {
		agrees := d.try("connect status"+d.flags) == wantCode
		health, summary, _ := strings.Cut(d.shown, "connect status:")
		verdict, advice, _ := strings.Cut(summary, "\n")
		for _, text := range []string{health, verdict, advice} {
			agrees = agrees && strings.Contains(text, "reject") == (rejection != "")
		}
		for _, n := range d.Nodes {
			agrees = agrees && strings.HasPrefix(d.send(n, "pad "+strings.Repeat("x", 2<<10)), wantReply)
		}
		return agrees
	})
}

func TestStatusAgreesWithWritesOnFullDisks(t *testing.T) {
	proctest.Long(t)
	d := newParallelDrill(t, &row{})
	for _, n := range d.Nodes {
		d.moveToDisk(n, "size=24m")
		d.enableBug(n, bloats)
		d.Start(n)
		d.Ready()
	}
	d.connect("snapshot 1 2 3")

	for _, fullSet := range fullSets {
		count := 0
		for i, n := range d.Nodes {
			isFull := fullSet&(1<<i) != 0
			d.setDiskShortage(n, isFull)
			if isFull {
				count++
			}
		}
		if count >= 2 {
			d.awaitStatusOfWrites(fullSet, "-DISKFULL")
		} else {
			d.awaitStatusOfWrites(fullSet, "")
		}
	}
}

// setDiskShortage resizes a file on the node's disk, until the node has space for its WAL only, or also for its snapshots.
func (d *drill) setDiskShortage(n *proctest.Node, isShort bool) {
	d.t.Helper()
	if !isShort {
		d.must(os.RemoveAll(fillerOf(n)))
	}

	d.Await("the node reports its disk space", func() bool {
		disk := n.Report().Disk
		if excess := disk.FreeBytes - 1<<20; isShort && excess > 0 { // the node may have deleted its older snapshot
			filler, err := os.OpenFile(fillerOf(n), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
			d.must(err)
			_, _ = filler.Write(make([]byte, excess)) // the node may have used some of the space meanwhile
			d.must(filler.Close())
		}
		return isShort == (disk.Shortage == admin.ShortageOnlySmall || disk.Shortage == admin.ShortageNoCommands)
	})
}

func TestStatusAgreesWithWritesOnFullMemory(t *testing.T) {
	proctest.Long(t)
	d := newParallelDrill(t, &row{config: smallSegments + "memory = \"1GiB\"\n"})
	for _, fullSet := range fullSets {
		for i, n := range d.Nodes { // after a restart, the replay of any write fills the memory
			if isFull := fullSet&(1<<i) != 0; isFull != n.Report().Memory.Full {
				d.Kill(n)
				d.must(os.RemoveAll(n.Dir + hoards))
				if isFull {
					d.enableBug(n, hoards)
				}
				d.Start(n)
				d.Ready()
				d.Await("the node reports its memory", func() bool { return n.Report().Memory.Full == isFull })
			}
		}
		if fullSet != 0 {
			d.awaitStatusOfWrites(fullSet, "-MEMORYFULL")
		} else {
			d.awaitStatusOfWrites(fullSet, "")
		}
	}
}
