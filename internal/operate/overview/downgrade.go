package overview

import (
	"fmt"
	"slices"

	"github.com/connectraft/connect/internal/raft/rollout"
)

// Downgrade returns a line on whether Connect can still be downgraded, followed by a warning for each feature that upgrade.hold
// delays. It returns nil if no member reports its formats.
//
// A possible downgrade is reported only during an upgrade: under a hold, or while the members support different levels. An
// impossible one is always reported, because a script may look for that line before it downgrades.
func Downgrade(rows []Row) []string {
	var used, supported rollout.Format
	var isHeld bool
	var unknown []uint64
	var warnings []string
	supportedLevels := map[int]bool{}
	for _, r := range rows {
		if !r.member {
			continue
		}
		if r.Formats != nil {
			supportedLevels[r.Formats.Supported] = true
		} else if r.Term > 0 { // the member runs the group, so it has release 0.5 or earlier
			supportedLevels[0] = true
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

	var line string
	switch {
	case used == 0:
		return nil
	case used >= supported:
		line = fmt.Sprintf("downgrade: not possible below Connect %v, which the data needs", used)
	case !isHeld && len(supportedLevels) == 1:
		return nil
	case len(unknown) > 0:
		line = fmt.Sprintf("downgrade: possible to Connect %v, unless a member without a report (%s) has newer data", used, IDs(unknown))
	case used < rollout.Format05:
		line = fmt.Sprintf("downgrade: possible to Connect %v, until a request needs a newer format "+
			"(upgrade.hold preserves only a downgrade to %v)", used, rollout.Format05)
	case isHeld:
		line = fmt.Sprintf("downgrade: possible to Connect %v, until connect upgrade finalize", used)
	default:
		line = fmt.Sprintf("downgrade: possible to Connect %v, until a request needs a newer format (see upgrade.hold)", used)
	}
	slices.Sort(warnings)
	return append([]string{line}, slices.Compact(warnings)...)
}
