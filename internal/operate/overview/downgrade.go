package overview

import (
	"fmt"
	"slices"

	"github.com/connectraft/connect/internal/engine/rollout"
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

// outdatedAdvice replaces all other advice if a member is too old to be understood. Such members
// may be serving, so they must not be taken for a lost quorum.
func outdatedAdvice(rows []Row) []Advice {
	i := slices.IndexFunc(rows, func(r Row) bool { return r.cause == causeOutdated })
	if i < 0 {
		return nil
	}
	return []Advice{{Situation: NotReady, Member: rows[i].ID, Text: fmt.Sprintf("Member %d %v. "+
		`See "Upgrade an older cluster" in docs/members.md.`, rows[i].ID, rollout.ErrOutdated)}}
}

// lacksFormat reports whether another member uses a format level that this one does not support.
func (r *Row) lacksFormat(rows []Row) bool {
	const newest = int(rollout.NewestFormat)
	usesNewest := func(other Row) bool { return other.Formats != nil && other.Formats.Used >= newest }
	return r.Formats != nil && r.Formats.Supported < newest && slices.ContainsFunc(rows, usesNewest)
}
