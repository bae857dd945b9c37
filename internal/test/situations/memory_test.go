package situations

import (
	"os"
	"strings"

	"github.com/connectraft/connect/internal/operate/overview"
)

// memoryRows covers a member that reaches its memory limit. The counter service has no command that frees memory, so writes are
// accepted again only after the suggested command runs.
func memoryRows() []row {
	return []row{{situation: overview.MemoryFull,
		config: "[limits]\nmemory = \"1GiB\"\n",
		cause:  fillMemory, advice: "To resume writes, stop member 3", command: "connect snapshot 3 ",
		manualFix: func(d *drill) { d.must(os.Remove(d.Nodes[2].Dir + hoards)) },
		then: func(d *drill) {
			d.write()
			d.Await("the member has freed its memory", func() bool { return !d.Nodes[2].Report().Memory.Full })
		}}}
}

// fillMemory fills the memory of the third node only.
func fillMemory(d *drill) {
	d.must(os.WriteFile(d.Nodes[2].Dir+hoards, nil, 0o600))
	// The write that fills the memory may end with an unknown outcome, and all retries are then rejected.
	d.await("a write is applied", func() bool {
		return d.Nodes[2].Report().Memory.Full || strings.HasPrefix(d.send(d.Nodes[2], "incr"), ":")
	})
	d.Await("the member is full", func() bool { return d.Nodes[2].Report().Memory.Full })

	// The member is full as soon as the write has allocated, but it takes no snapshot while that write is blocked.
	d.Await("the member has applied the write", func() bool {
		status, ok := d.Nodes[2].Status()
		return ok && status.Applied == status.LastIndex
	})

	if reply := d.send(d.Nodes[2], "incr"); !strings.HasPrefix(reply, "-MEMORYFULL") {
		d.t.Fatalf("write on the full member = %q, want -MEMORYFULL", reply)
	}

	d.connect("status --wait --may-be-full") // as in the rolling restart that raises the limit
	if code := d.try("connect status" + d.flags); code != 1 {
		d.t.Errorf("connect status without --may-be-full: exit code = %d, want 1", code)
	}
}
