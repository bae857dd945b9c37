package processes_test

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"testing"

	"github.com/connectraft/connect/internal/test/proctest"
)

// Two of three nodes acknowledge increments and lose power, and the disk of one of them loses the end of its log.
// That node must not elect a leader with the third one, which lacks the same increments, before the other comes back.
// Until then it keeps what is left of its log, and afterwards it rejoins with a new one.
func TestNodeWithoutTheEndOfItsLogWaits(t *testing.T) {
	proctest.Long(t)
	cases := map[string]func(t *testing.T, dir, newest string){
		"newest segment cut short": func(t *testing.T, _, newest string) {
			if err := os.Truncate(newest, int64(max(used(t, newest)-8<<10, 1<<10))); err != nil {
				t.Fatal(err)
			}
		},
		"newest segment and newer superblock gone": func(t *testing.T, dir, newest string) {
			remove(t, newest, filepath.Join(dir, newerSuperblock(t, dir)))
		},
		"newest segment and both superblocks gone": func(t *testing.T, dir, newest string) {
			remove(t, newest, filepath.Join(dir, "superblock.a"), filepath.Join(dir, "superblock.b"))
		},
	}
	for name, spoil := range cases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c, k := damagedCluster(t)
			whole := c.AwaitLeader()
			others := without(c.Nodes, whole)
			damaged, behind := others[0], others[1]
			c.Kill(behind)
			for range 50 {
				k.add(t, whole, 1)
			}
			c.Kill(whole)
			c.Kill(damaged)
			files := segments(t, damaged)
			spoil(t, filepath.Join(damaged.Dir, "wal"), files[len(files)-1])
			c.Start(damaged)
			c.Start(behind)
			// It names the members that it waits for once the third one has answered.
			mustSay(t, damaged.AwaitNotReady("without this node (no other leader"), "the log is kept until")
			damaged.AwaitNotReady("connect recover")
			if hasEndedLog(t, damaged) {
				t.Error("the node has put its log aside while no majority goes on without it")
			}
			wholeAgain(t, c, k, "new log created", damaged)
			if !hasEndedLog(t, damaged) {
				t.Error("the node has not kept the log that it gave up")
			}
		})
	}
}

func remove(t *testing.T, files ...string) {
	t.Helper()
	for _, file := range files {
		if err := os.Remove(file); err != nil {
			t.Fatal(err)
		}
	}
}

// newerSuperblock returns the name of the superblock with the higher counter.
func newerSuperblock(t *testing.T, dir string) (name string) {
	t.Helper()
	highest := uint64(0)
	for _, one := range []string{"superblock.a", "superblock.b"} {
		b, err := os.ReadFile(filepath.Join(dir, one))
		if err != nil {
			t.Fatal(err)
		}
		if counter := binary.LittleEndian.Uint64(b[16:]); counter > highest {
			name, highest = one, counter
		}
	}
	return name
}
