package typecheck

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/connectraft/connect/internal/engine/contract"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/replica"
	"github.com/connectraft/connect/internal/state/typed"
)

const versionAdvice = "Use a binary that supports these service versions. Before raising Oldest, activate that version, and run " +
	"connect snapshot ID --all-groups for every member"

// checkVersions lists the service versions that the data requires and next lacks, each with the first group that requires it.
func (c *check) checkVersions(ctx context.Context, running, next *Binary, data Data) (problems []string) {
	// An on-disk state is committed at shutdown, so it replays no older version.
	mayReplayOlder := next.OldestVersion > running.OldestVersion && !running.IsOnDisk && data.ReadCommit == nil
	reported := map[int]bool{}
	for _, group := range slices.Sorted(maps.Keys(data.ActiveVersions)) {
		version, where := data.ActiveVersions[group], "is active in"
		if next.supports(version) && mayReplayOlder {
			first, err := data.firstVersion(ctx, group)
			c.readErr = cmp.Or(c.readErr, err)
			version, where = first, "is needed to replay"
		}
		if version != 0 && !next.supports(version) && !reported[version] {
			reported[version] = true
			problems = append(problems, fmt.Sprintf("the program supports service %v, but version %d %s group %d",
				contract.Versions{Oldest: next.OldestVersion, Newest: next.NewestVersion}, version, where, group))
		}
	}
	return problems
}

// checkInitialRules returns an error if the binary would apply commands of version 1 with other rules than the group's other members.
// Snapshots, on-disk states and the activations of later versions contain their rules, and package apply checks those.
func (c *check) checkInitialRules(ctx context.Context, data Data) error {
	before, now := typed.RulesIn(c.record.Rules, 1), typed.RulesIn(c.binary.Rules, 1)
	if before == now || data.OldestVersion != 1 {
		return nil
	}
	for _, group := range data.groups() {
		if len(data.snapshots(group)) > 0 || data.Log.Group(group).Mark().Index != 1 {
			continue // the group does not start from its initial state
		}
		var isUsed, isUpgraded bool
		c.readErr = cmp.Or(c.readErr, data.readLog(ctx, group, 0, func(_ uint64, c replica.Command) {
			if c.System && bytes.HasPrefix(c.Data, apply.ActivateVersion(2)) {
				isUpgraded = true
			} else if !c.System && !isUpgraded {
				isUsed = true
			}
		}))
		if isUsed || !isUpgraded {
			return errors.New(contract.ChangedRules(1, before, now))
		}
	}
	return nil
}

// checkActiveRules lists the changes to the rules of versions that some group has activated.
func checkActiveRules(running, next *Binary, data Data) (problems []string) {
	active := 0
	for _, version := range data.ActiveVersions {
		active = max(active, version)
	}
	for version := max(running.OldestVersion, next.OldestVersion); version <= min(active, next.NewestVersion); version++ {
		if before, now := typed.RulesIn(running.Rules, version), typed.RulesIn(next.Rules, version); before != now {
			problems = append(problems, contract.ChangedRules(version, before, now))
		}
	}
	return problems
}

// firstVersion returns the oldest service version that a restart of the group needs: that of the newest snapshot, or of the first
// command if the group starts from its initial state. It returns 0 if there is neither.
func (d Data) firstVersion(ctx context.Context, group uint64) (first int, err error) {
	version, after := 1, uint64(0)
	if snapshots := d.snapshots(group); len(snapshots) > 0 {
		state := apply.New(stateReader{read: func(io.Reader) {}})
		if err := d.restore(state, group, snapshots[0]); err != nil {
			return 0, err
		}
		if !state.IsNew() {
			return state.ServiceVersion(), nil
		}
		version, after = state.ServiceVersion(), snapshots[0]
	}
	err = d.readLog(ctx, group, after, func(_ uint64, c replica.Command) {
		if !c.System {
			first = cmp.Or(first, version)
		} else if bytes.HasPrefix(c.Data, apply.ActivateVersion(version+1)) {
			version++
		}
	})
	return first, err
}
