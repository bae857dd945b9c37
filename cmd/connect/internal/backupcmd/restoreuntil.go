package backupcmd

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/connectraft/connect/cmd/connect/internal/cli"
	"github.com/connectraft/connect/internal/operate/backup"
	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/operate/timeline"
)

// maxClockSkew is the clock skew above which a warning is printed.
const maxClockSkew = 5 * time.Second

// sourceUntil plans a point-in-time restore of the state just before until.
func sourceUntil(store backup.Store, dir string, until time.Time, allowsGaps bool) (*restoreSource, error) {
	if isDir, err := store.IsDir(dir); err == nil && !isDir {
		return nil, fmt.Errorf("--until needs a directory written by connect backup --follow: %s is a single backup", dir)
	}
	plan, err := timeline.PlanFor(store, dir, until, allowsGaps)
	if errors.Is(err, timeline.ErrNotCovered) {
		return nil, outOfRangeError(store, dir, until)
	}
	if err != nil {
		return nil, err
	}
	text := fmt.Sprintf("restored the state as of just before %s\n", until.Format(time.RFC3339Nano))
	if plan.MayLackLogs {
		text += gapWarning
	}
	if plan.Ahead > maxClockSkew {
		text += fmt.Sprintf("log timestamps were up to %s ahead of a member's clock, so the state may be that much older than requested: "+
			"use a timestamp from connect backup log %s\n", ageText(plan.Ahead), overview.ShellQuote(dir))
	}
	text += fmt.Sprintf("keep %s unchanged in case you need to restore again, and back up the new cluster to another directory\n", dir)
	return &restoreSource{files: plan.Files, cuts: plan.Cuts, before: plan.Base.Generation, at: until, identity: plan.Identity,
		report: text, shards: plan.Base.Shards}, nil
}

// outOfRangeError returns an error that lists the restorable time ranges, in the time zone of until.
func outOfRangeError(store backup.Store, dir string, until time.Time) error {
	coverage, err := timeline.Scan(store, dir)
	if err != nil {
		return err
	}
	text := fmt.Sprintf("nothing was written: %s does not cover %s\n%s", dir, until.Format(time.RFC3339Nano),
		rangesText(coverage.Ranges, until.Location()))
	for _, corruption := range coverage.FileErrors {
		text += fmt.Sprintf("%v\n", corruption)
	}
	for _, r := range slices.Backward(coverage.Ranges) {
		if r.To.Before(until) {
			text += fmt.Sprintf("closest earlier restore point: --until %s\n", r.To.In(until.Location()).Format(time.RFC3339Nano))
			break
		}
	}
	return cli.Failf("%s", strings.TrimSpace(text))
}

func rangesText(ranges []timeline.Range, zone *time.Location) string {
	if len(ranges) == 0 {
		return "no restore points are available for --until\n"
	}
	var text strings.Builder
	text.WriteString("valid ranges for --until:\n")
	for _, r := range ranges {
		fmt.Fprintf(&text, "  from %s to %s", r.From.In(zone).Format(time.RFC3339Nano), r.To.In(zone).Format(time.RFC3339Nano))
		if r.MissingGroup != 0 {
			fmt.Fprintf(&text, ", followed by a gap in the log of group %d", r.MissingGroup)
		}
		text.WriteString("\n")
	}
	return text.String()
}
