package main

import (
	"cmp"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/operate/stored"
	"github.com/connectraft/connect/internal/raft/rollout"
	"github.com/connectraft/connect/internal/security/certs"
	"github.com/connectraft/connect/internal/system/private"
)

// previousWarnings lists the warnings of release 0.13, by a phrase, whose cause this release treats
// as an error. isCertain is not set if the warning has harmless causes too, or outlasts its cause.
var previousWarnings = []struct {
	phrase, advice string
	isCertain      bool
}{
	{"a WAL that the restore did not write", `see "An old WAL after a restore" in docs/incidents.md`, true},
	{"a replay has changed the result", `see "A replay changed a result" in docs/incidents.md`, true},
	{"the ID of a removed group", "first copy the group's state to a group with an unused ID", true},
	{"Close are never called", "wrap the Store with statemachine.NewMachine and statemachine.Methods", true},
	{"its own marshal method", "snapshots and commits to disk now fail while the state has such a value", false},
	{"shares a value", "from level 14, snapshots fail if it points into a slice or a struct", false},
	{"with a time zone", "from level 14, the zone is kept, and snapshots fail unless time.LoadLocation knows it", false},
	{"a feed topic of another shard", "from level 14, such a write gets CROSSSLOT if ReadFeed serves the feed", false},
}

// checkPreviousRelease adds the checks that the members cannot predict, because either they or
// program have release 0.13. It returns an error if it lacks the member's configuration.
func (c *cluster) checkPreviousRelease(program *stored.Binary, member *admin.Status,
	check *admin.UpgradeCheckResponse) error {
	if program == nil {
		return nil
	}

	const setVariable = "set CONNECT_LISTEN_INSECURE=true for every node and for this command"
	cfg, self, isListed := c.ConfigOf(member.Self)
	isOldMember, isOldProgram := member.Release == "", program.FormatLevel <= rollout.Format06
	if cfg.Listen.Insecure && (isOldMember || isOldProgram) {
		addRejection(check, "the cluster file has listen.insecure",
			"release 0.13 does not start with listen.insecure: remove it, and "+setVariable)
	}
	if isOldMember && isOldProgram {
		check.Notes = append(check.Notes, "the program is built with Connect 0.13 or earlier: "+
			"to check an upgrade of Connect, select the new release first")
	}
	if !isOldMember || isOldProgram {
		return nil
	}

	predictFromStatus(program, member, check)
	predictFromConfig(cfg, self.ID, check)
	if self.HTTP != "" || !isListed {
		program.JSON.Predict(true, check)
	}

	err := private.Of(cfg).CheckExposure(self)
	if err == nil || private.Of(cfg).IsInsecure(os.Getenv) {
		return nil
	}
	if !isListed {
		return fmt.Errorf("cannot check whether the ports of member %d require authentication: "+
			"pass its cluster file as --config", member.Self.ID)
	}
	for line := range strings.SplitSeq(err.Error(), "\n") {
		addRejection(check, line, "secure the ports first, or "+setVariable)
	}
	return nil
}

// predictFromStatus adds what this release rejects in the status of a member of release 0.13.
func predictFromStatus(program *stored.Binary, member *admin.Status, check *admin.UpgradeCheckResponse) {
	for _, text := range member.Warnings {
		text, _, _ = strings.Cut(text, ". ") // the rest is the advice for release 0.13
		for _, w := range previousWarnings {
			switch {
			case !strings.Contains(text, w.phrase):
			case w.isCertain:
				addRejection(check, text, w.advice)
			default:
				check.Notes = append(check.Notes, text+": "+w.advice)
			}
		}
	}

	if member.PartialRestore != "" {
		addRejection(check, "a Restore that leaves data unread now fails, and "+member.PartialRestore,
			`first resolve the situation partly-restored, which "connect status" describes`)
	}
	if len(member.Differing) > 0 {
		addRejection(check, "members have diverged, and one that a quorum contradicts now serves only stale reads",
			`see "Diverged members" in docs/incidents.md`)
	}
	if program.SharesState && (member.Summary.Groups > 1 || member.Sharding != nil) {
		addRejection(check, "the constructor returns the same state for every group and shard",
			"create a new state in each call of the constructor")
	}

	// Release 0.13 does not report the limit of its cgroup.
	if live := member.Memory.LiveBytes; live > 0 {
		check.Notes = append(check.Notes, fmt.Sprintf("the limit of a container or cgroup now caps limits.memory: "+
			"member %d has a live heap of %s, which must stay below 70 %% of both limits", member.Self.ID, overview.Bytes(live)))
	}
}

// predictFromConfig adds what this release rejects or reads differently in a member's configuration.
func predictFromConfig(cfg *config.Config, id uint64, check *admin.UpgradeCheckResponse) {
	// This machine's copy of a certificate may be missing or outdated, so only its form counts.
	files := cfg.TLS.ForNode(id)
	_, err := certs.Load(certs.Files{Cert: files.Cert, Key: files.Key, CA: files.CA}, "")
	if err != nil && strings.Contains(err.Error(), "the PEM data") {
		addRejection(check, err.Error(), "restore the lines of the PEM file, here and on the node")
	}

	const noLongerAutomatic = " no longer means automatic: remove it, unless you want exactly that value"
	if cfg.Limits.RequestTimeout == 10*time.Second {
		check.Notes = append(check.Notes, `limits.request_timeout = "10s"`+noLongerAutomatic)
	}
	if cfg.Snapshot.Entries == 10_000 {
		check.Notes = append(check.Notes, "snapshot.entries = 10000"+noLongerAutomatic)
	}
}

// addRejection adds a reason to check. Only the first advice is kept.
func addRejection(check *admin.UpgradeCheckResponse, reason, advice string) {
	check.Rejections = append(check.Rejections, reason)
	check.Advice = cmp.Or(check.Advice, advice)
}
