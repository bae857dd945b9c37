package backupcmd

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/connectraft/connect/cmd/connect/internal/cli"
	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/operate/timeline"
)

// aheadMax is how far one clock may be ahead of another before a command mentions it.
const aheadMax = 5 * time.Second

// sourceUntil returns the state of a directory just before a moment.
func sourceUntil(dir string, until time.Time) (*restoreSource, error) {
	if info, err := os.Stat(dir); err == nil && !info.IsDir() {
		return nil, fmt.Errorf("--until needs a directory that connect backup --follow has written: %s is a single backup, "+
			"which has one state", dir)
	}
	plan, err := timeline.PlanFor(dir, until)
	if errors.Is(err, timeline.ErrNotKept) {
		return nil, notKept(dir, until)
	}
	if err != nil {
		return nil, err
	}
	text := fmt.Sprintf("the state is that of just before %s\n", until.Format(time.RFC3339Nano))
	if plan.Ahead > aheadMax {
		text += fmt.Sprintf("the times in the log were up to %s ahead of the clock of a member, so the state may be that much "+
			"older: take the time from connect backup log %s\n", ageText(plan.Ahead), overview.Word(dir))
	}
	text += fmt.Sprintf("keep %s as it is for another try, and follow the new cluster in another directory\n", dir)
	return &restoreSource{files: plan.Files, cuts: plan.Cuts, before: plan.Base.Generation, at: until, identity: plan.Identity,
		report: text}, nil
}

// notKept says which moments a directory has instead of the wanted one, in the zone of the wanted one.
func notKept(dir string, until time.Time) error {
	kept, err := timeline.Survey(dir)
	if err != nil {
		return err
	}
	text := fmt.Sprintf("nothing was written: %s cannot restore %s\n%s", dir, until.Format(time.RFC3339Nano),
		rangesText(kept.Ranges, until.Location()))
	for _, damage := range kept.Damage {
		text += fmt.Sprintf("%v\n", damage)
	}
	for _, r := range slices.Backward(kept.Ranges) {
		if r.To.Before(until) {
			text += fmt.Sprintf("the closest earlier moment: --until %s\n", r.To.In(until.Location()).Format(time.RFC3339Nano))
			break
		}
	}
	return cli.Failf("%s", strings.TrimSpace(text))
}

// rangesText lists the moments that a directory restores.
func rangesText(ranges []timeline.Range, zone *time.Location) string {
	if len(ranges) == 0 {
		return "it has no moment for --until\n"
	}
	var text strings.Builder
	text.WriteString("--until can be\n")
	for _, r := range ranges {
		fmt.Fprintf(&text, "  from %s to %s", r.From.In(zone).Format(time.RFC3339Nano), r.To.In(zone).Format(time.RFC3339Nano))
		if r.Lacking != 0 {
			fmt.Fprintf(&text, ", after which a part of the log of group %d is missing", r.Lacking)
		}
		text.WriteString("\n")
	}
	return text.String()
}
