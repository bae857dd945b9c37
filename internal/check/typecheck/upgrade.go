package typecheck

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/state/typediff"
	"github.com/connectraft/connect/internal/state/value"
)

// CheckUpgrade reports the consequences of replacing the running binary with next, given the current data.
func (r *Record) CheckUpgrade(ctx context.Context, running, next *Binary, data Data) (admin.UpgradeCheckResponse, error) {
	c := newCheck(r, &next.Types)
	c.verifySnapshots = !running.IsOnDisk && data.ReadCommit == nil // an on-disk state is not loaded from snapshots
	unsupported := c.checkVersions(ctx, running, next, data)
	if err := c.run(ctx, data); err != nil {
		return admin.UpgradeCheckResponse{}, err
	}
	result := admin.UpgradeCheckResponse{Rejections: c.findings(certain), Incompatibilities: c.findings(doubtful), Clients: checkClients(running, next)}
	if len(unsupported) > 0 {
		result.Rejections, result.Advice = append(unsupported, result.Rejections...), versionAdvice
	} else if changed := checkActiveRules(running, next, data); len(changed) > 0 {
		result.Rejections, result.Advice = append(changed, result.Rejections...), `See "Rules" in docs/changing-a-service.md`
	} else if len(result.Rejections)+len(result.Incompatibilities) > 0 {
		result.Advice = c.advice()
	} else if err := c.requireSnapshots(ctx, data); err != nil {
		return admin.UpgradeCheckResponse{}, err
	} else if c.readErr != nil {
		return admin.UpgradeCheckResponse{}, &admin.Error{Kind: admin.KindOther, Outcome: admin.NotDone, Message: fmt.Sprintf("some data cannot "+
			"be read: %v; to take a newer snapshot, write to that group, run connect snapshot ID --all-groups with the ID of this "+
			"member, and check again", c.readErr)}
	}
	if next.NewestVersion > running.NewestVersion {
		result.RollbackBlockers = []string{fmt.Sprintf("service version %d is activated", running.NewestVersion+1)}
	}
	eachDifference(running, next, func(subject string, _ *typediff.Difference) {
		result.MustNotBeUsed = append(result.MustNotBeUsed, subject)
	})
	eachDifference(next, running, func(subject string, d *typediff.Difference) {
		event := "a value of " + subject + " is stored in its new form"
		switch {
		case d == nil:
			event = subject + " is used"
		case d.Kind == typediff.Missing:
			event = "the new field " + subject + " is set"
		case d.Kind == typediff.Narrowed:
			event = "a value of " + subject + " does not fit the old type"
		}
		result.RollbackBlockers = append(result.RollbackBlockers, event)
	})
	return result, nil
}

// requireSnapshots returns an error if the binary encodes the state differently and a group has no snapshot to check. The running
// binary could write an incompatible snapshot at any time.
func (c *check) requireSnapshots(ctx context.Context, data Data) error {
	i := slices.IndexFunc(c.state.Differences, func(d *typediff.Difference) bool { return d.Kind != typediff.Missing })
	if i < 0 || data.ReadCommit != nil {
		return nil
	}
	for _, group := range data.groups() {
		hasWrites := false
		if len(data.snapshots(group)) == 0 {
			c.readErr = cmp.Or(c.readErr, data.readCommands(ctx, group, 0, func(uint64, []byte, []byte) { hasWrites = true }))
		}
		if d := c.state.Differences[i]; hasWrites {
			return &admin.Error{Kind: admin.KindOther, Outcome: admin.NotDone, Message: fmt.Sprintf("in the state, %s (stored: %s, "+
				"this program: %s), and group %d has no snapshot to check for affected values: run connect snapshot ID --all-groups with "+
				"the ID of this member, and check again", d.What, d.Stored, d.Now, group)}
		}
	}
	return nil
}

// eachDifference calls f for everything that writer can store but reader cannot read. d is nil if reader lacks a command.
func eachDifference(writer, reader *Binary, f func(subject string, d *typediff.Difference)) {
	compare := func(subject string, written, read value.Layout) {
		for _, d := range typediff.Compare(written, read).Differences {
			if d.Path == "" {
				f(subject, d)
			} else {
				f(d.Path+" in "+subject, d)
			}
		}
	}
	compare(stateSubject, writer.State, reader.State)
	for _, name := range slices.Sorted(maps.Keys(writer.Writes)) {
		if reader.Writes[name] == nil {
			f(fmt.Sprintf("the command %q", name), nil)
		} else {
			compare(argumentsSubject(name), writer.Writes[name], reader.Writes[name])
		}
	}
}
