package overview

import (
	"fmt"

	"github.com/connectraft/connect/internal/raft/rollout"
)

// Downgrade returns a line on whether Connect can still be downgraded. It returns "" if no member
// that has reported its formats is upgraded.
func Downgrade(rows []Row) string {
	var used, supported rollout.Format
	var isHeld bool
	var unknown []uint64
	for _, r := range rows {
		if !r.member {
			continue
		}
		if r.Formats == nil || r.Formats.Used == 0 {
			unknown = append(unknown, r.ID)
			continue
		}
		used = max(used, rollout.Format(r.Formats.Used))
		supported = max(supported, rollout.Format(r.Formats.Supported))
		isHeld = isHeld || r.Formats.Hold
	}

	// Scripts look for the start of this line before they downgrade.
	const possible = "downgrade: possible to Connect " + rollout.PreviousRelease
	switch {
	case supported < rollout.NewestFormat:
		return ""
	case used >= rollout.NewestFormat:
		return fmt.Sprintf("downgrade: not possible below Connect %v, which the data needs", used)
	case len(unknown) > 0:
		return fmt.Sprintf("%s, unless a member without a report (%s) has newer data", possible,
			IDs(unknown))
	case isHeld:
		return possible + ", until connect upgrade finalize"
	}
	return possible + ", until all members are upgraded (see upgrade.hold)"
}
