package everything

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/releasetest"
	"github.com/connectraft/connect/internal/test/torture/everything/testdata/ledger"
)

// released holds the programs of the previous release.
type released struct {
	service  string // version 1 of the ledger
	writer   string // uses the release's Go client
	operator *proctest.Operator

	writes int // how often writer has run
}

// buildRelease builds the programs against the sources of the previous release.
func buildRelease(t *testing.T) released {
	const service = "internal/test/torture/everything/testdata/ledger"
	source := releasetest.Checkout(t, "../../../..", *release)
	if *release != releasetest.Worktree {
		must(t, os.RemoveAll(filepath.Join(source, service)))
		must(t, os.CopyFS(filepath.Join(source, service), os.DirFS("testdata/ledger")))
	}
	return released{
		service:  releasetest.Build(t, source, "./"+service+"/v1", "-tags=released"),
		writer:   releasetest.Build(t, source, "./"+service+"/writer", "-tags=released"),
		operator: &proctest.Operator{T: t, Binary: releasetest.Build(t, source, "./cmd/connect")},
	}
}

// upgrade moves all members from the previous release to the working tree.
func (r *run) upgrade() { r.rollOut(r.upgraded) }

// downgrade returns all members to the previous release, which upgrade.hold must keep possible.
// They start from snapshots that the working tree has written.
func (r *run) downgrade() {
	r.requireDowngrade()
	r.connect("snapshot --all-groups 1 2 3")
	r.rollOut(r.released.service)
}

// rollOut is a rolling restart with another binary. After the first restart, it also kills a node.
// The command lines and Go clients of both releases must work after each restart.
func (r *run) rollOut(program string) {
	for i, member := range r.random.Perm(len(r.members)) {
		n := r.members[member]
		r.t.Logf("  restarting node %d (%s)", n.ID, r.storage(n))
		r.terminate(n)
		n.Program = program
		r.start(n)
		r.settle()
		r.awaitWrites()
		r.connectWith(r.released.operator, "status --settled")
		r.writeWithReleasedClient(n)
		if i == 0 {
			r.requireLimits()
			r.killOne()
			r.settle()
		}
	}
}

// writeWithReleasedClient adds an entry with the Go client of the previous release, which connects
// to n first.
func (r *run) writeWithReleasedClient(n *proctest.Node) {
	r.released.writes++
	args := ledger.AppendArgs{
		Account: accounts[r.released.writes%len(accounts)],
		ID:      fmt.Sprint("released-", r.released.writes),
		User:    "ann",
	}
	ca := filepath.Join(r.secrets, "ca.crt")
	command := exec.CommandContext(r.t.Context(), r.released.writer,
		n.Client, ca, args.User, password(args.User), args.Account, args.ID)
	output, err := command.CombinedOutput()
	if err != nil {
		r.t.Fatalf("the client of the previous release: %v\n%s", err, output)
	}
	position, err := strconv.Atoi(strings.TrimSpace(string(output)))
	must(r.t, err)

	r.mu.Lock()
	defer r.mu.Unlock()
	w := &write{args: args, minVersion: 1, maxVersion: 1, responses: []int{position}}
	r.history.writes = append(r.history.writes, w)
}

// startPublishing makes the writers use the commands that the upgrade has added.
func (r *run) startPublishing() {
	r.upgradeUsers()
	r.awaitUpgradedUsers()
	r.publishing.Store(true)
}

// requireDowngrade checks that connect status allows a downgrade to the previous release.
// The hold is set from the bootstrap on, so not even that release has activated its newest level.
func (r *run) requireDowngrade() { r.requireStatus("downgrade: possible") }

func (r *run) activate() {
	r.requireDowngrade()
	r.maxVersion.Store(2)
	r.connect("upgrade finalize")
	r.minVersion.Store(2)
	r.requireStatus("downgrade: not possible")
}
