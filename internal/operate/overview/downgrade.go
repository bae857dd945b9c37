package overview

import (
	"fmt"
	"slices"

	"github.com/connectraft/connect/internal/raft/rollout"
)

// Downgrade returns a line on whether Connect can still be downgraded, followed by a warning for each feature that upgrade.hold
// delays. It returns nil if no member reports its formats.
func Downgrade(rows []Row) []string {
	var used, supported rollout.Format
	var isHeld bool
	var unknown []uint64
	var warnings []string
	for _, r := range rows {
		if !r.member {
			continue
		}
		if r.Formats == nil || r.Formats.Used == 0 {
			unknown = append(unknown, r.ID)
			continue
		}
		used, supported = max(used, rollout.Format(r.Formats.Used)), max(supported, rollout.Format(r.Formats.Supported))
		isHeld = isHeld || r.Formats.Hold
		for _, limitation := range r.Formats.Limitations {
			warnings = append(warnings, "warning: until connect upgrade finalize, "+limitation)
		}
	}

	// A new cluster without a hold uses the level of 0.4 although it never ran that release, so the release is not named. The
	// start of the line stays, because scripts look for it before they downgrade.
	possible := "downgrade: possible"
	if isHeld || used >= rollout.Format05 {
		possible += fmt.Sprint(" to Connect ", used)
	}

	var line string
	switch {
	case used == 0:
		return nil
	case used >= supported:
		line = fmt.Sprintf("downgrade: not possible below Connect %v, which the data needs", used)
	case len(unknown) > 0:
		line = fmt.Sprintf("%s, unless a member without a report (%s) has newer data", possible, IDs(unknown))
	case isHeld && used < rollout.Format05:
		line = fmt.Sprintf("%s, until a request needs a newer format (upgrade.hold preserves only a downgrade to %v)",
			possible, rollout.Format05)
	case isHeld:
		line = possible + ", until connect upgrade finalize"
	default:
		line = possible + ", until a request needs a newer format (see upgrade.hold)"
	}
	slices.Sort(warnings)
	return append([]string{line}, slices.Compact(warnings)...)
}
