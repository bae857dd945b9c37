package everything

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/connectraft/connect/internal/test/torture/everything/testdata/ledger"
)

// rollBackQuorum restores all members but one from older copies of their directories. The continuous backup and the remaining member
// must notice. This loses writes, so it runs after the history is complete.
func (r *run) rollBackQuorum() {
	kept, restored, copies := r.members[0], r.members[1:], r.t.TempDir()
	r.terminate(r.members...)
	for _, n := range restored {
		must(r.t, os.CopyFS(filepath.Join(copies, fmt.Sprint(n.ID)), os.DirFS(n.Dir)))
	}
	r.shiftClocks(r.timeAhead + clockStep) // the terms are ahead of the wall clocks since stepClocks, which would hide the rollback

	r.start(r.members...)
	r.cluster.Ready()
	for range 3 { // an entry makes the commit index of its predecessor durable
		r.writeToAllAccounts()
	}
	r.settle()
	r.backup.dir = filepath.Join(r.t.TempDir(), "backups")
	r.resumeBackup()
	r.awaitBackup()

	r.kill(r.members...)
	for _, n := range restored {
		r.cluster.Wipe(n)
		must(r.t, os.CopyFS(n.Dir, os.DirFS(filepath.Join(copies, fmt.Sprint(n.ID))))) // it may be on another file system
	}
	r.start(restored...)
	r.await("the backup reports the rollback", func() bool {
		log, err := os.ReadFile(r.backup.log)
		return err == nil && strings.Contains(string(log), "has entries that the cluster has lost")
	})
	r.operator.Run("backup verify", r.backup.dir)

	r.writeToAllAccounts() // every shard has a leader without the lost entries
	r.start(kept)
	r.await("status reports the rollback", func() bool {
		code, output := r.operator.Try("status", r.connectFlags())
		return code == 1 && strings.Contains(output, "[ahead-of-leader]")
	})
}

func (r *run) writeToAllAccounts() {
	c := r.openClient("ann")
	defer c.Close()
	for _, account := range accounts {
		_, err := ledger.Now.Call(r.t.Context(), c, account)
		must(r.t, err)
	}
}
