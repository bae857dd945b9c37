package server_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/servertest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// Commit f0982a28 wrote the directory and the backup with example/tally/minimal. Three votes are in a snapshot and in the backup, and
// two more are in the log.
func TestRelease09DataOpensWithoutWarnings(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		c := servertest.Start(t, server.New(newPoll), 1)
		c.Kill(0)
		c.Dirs[0] = releasedDirectory(t, "release-0.9/minimal.zip")
		c.Restart(0)
		wantVotes(t, c.Servers[0], 6)
		wantWarnings(t, c)

		restoreOnlyMember(t, c, "testdata/release-0.9/minimal.backup")
		c.Restart(0)
		wantVotes(t, c.Servers[0], 4)
		wantWarnings(t, c)
	})
}

// A downgrade could not undo a higher level, which changes what some commands do.
func TestHoldKeepsTheLevelOfExistingData(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		c := servertest.Start(t, server.New(newPoll), 1)
		c.Kill(0)
		c.Dirs[0] = releasedDirectory(t, "release-0.9/minimal.zip")
		c.RestartWith(0, server.New(newPoll), func(c *config.Config) { c.Upgrade.Hold = true })
		wantVotes(t, c.Servers[0], 6)

		status := string(callAdmin(t, c, http.MethodGet, "/v1/status", nil))
		if !strings.Contains(status, `"used":6,`) {
			t.Errorf("want format level 6 in %s", status)
		}
	})
}

type renumberedPoll struct{ Seen, Votes map[string]int }

func (*renumberedPoll) Apply(statemachine.Meta, ballot) (int, error) { return 0, nil }

// These golden files have the same votes. They add the checksums of responses, and the types in the backup's header.
func TestStoredResponsesAndBackupTypes(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		c := servertest.Start(t, server.New(newPoll), 1)
		c.Kill(0)
		c.Dirs[0] = releasedDirectory(t, "warnings/minimal.zip")
		c.RestartWith(0, pollWithResult(func(votes int) int { return -votes }))
		if err := c.Servers[0].Node().Group(1).CatchUp(t.Context()); !strings.Contains(fmt.Sprint(err), "another result") {
			t.Errorf("got %v, want a stop at a changed result", err)
		}
		restartWithLog(t, c, server.New(newPoll))
		wantWarnings(t, c)

		restoreOnlyMember(t, c, "testdata/warnings/minimal.backup")
		err := c.TryRestart(0, server.New(func() *renumberedPoll { return new(renumberedPoll) }))
		wantRejection(t, err, "Votes was field 1 and is now field 2")
	})
}
