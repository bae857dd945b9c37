package overview

import (
	"fmt"
	"slices"

	"github.com/connectraft/connect/internal/operate/admin"
)

// Situations of the indexes of tables.
const (
	IndexBlocked  Situation = "index-blocked"
	IndexMismatch Situation = "index-mismatch"
)

// blockedIndex returns the position of the first blocked build in r.Indexes, or -1.
func (r Row) blockedIndex() int {
	return slices.IndexFunc(r.Indexes, func(b admin.IndexBuild) bool { return b.IsBlocked })
}

func (r Row) hasIndexMismatch() bool { return r.member && r.status.IndexMismatch != "" }

// isMismatchIsolated reports whether a single member has an index mismatch, and can rejoin from a healthy quorum.
func isMismatchIsolated(rows []Row, m *admin.Membership) bool {
	if m == nil || slices.ContainsFunc(rows, Row.isPartlyRestored) {
		return false
	}

	mismatches, healthy := 0, voterSet{voters: admin.IDsOf(m.Voters)}
	for _, r := range rows {
		// A divergence in another group is reported for both sides, so it does not count against a member.
		divergedElsewhere := r.onlyDiverged && r.divergedGroup != m.Group
		if r.hasIndexMismatch() {
			mismatches++
		} else if r.Healthy || divergedElsewhere {
			healthy.available = append(healthy.available, r.ID)
		}
	}
	return mismatches == 1 && healthy.spare() >= 0
}

func indexAdvice(rows []Row, m *admin.Membership) (list []Advice) {
	if i := slices.IndexFunc(rows, Row.hasIndexMismatch); i >= 0 {
		remedy := "If the function was edited, roll back. If all members run the edit, first stop writes and take a snapshot " +
			"on each, or the replay can undo acknowledged writes. If rows were written meanwhile or the mismatch remains, " +
			"also replace the index. Run \"connect status --wait --may-differ\" after each restart."
		// A member that has replayed its whole log with the edit reports no mismatch, so the operator must rule that out.
		if isMismatchIsolated(rows, m) {
			remedy = "If other members have also run an edited function, keep all data directories and follow the manual. " +
				"Otherwise roll back this member. If rows were written meanwhile or the mismatch remains, also " + rejoinEmpty
		}
		text := fmt.Sprintf("On member %d, %s, so queries can miss rows. %s See \"Replace an index\" in docs/services.md.",
			rows[i].ID, rows[i].status.IndexMismatch, remedy)
		list = append(list, Advice{Situation: IndexMismatch, Member: rows[i].ID, Text: text})
	}

	for _, r := range rows {
		if i := r.blockedIndex(); i >= 0 {
			b, remedy := r.Indexes[i], "Change or delete the rows with duplicate keys"
			if b.Duplicates == 0 {
				remedy = "Free or add memory or disk space"
			}
			list = append(list, Advice{Situation: IndexBlocked, Member: r.ID, Text: fmt.Sprintf("The build of index %s in group %d is blocked, "+
				"so its queries fail. %s, or remove the index with Until. See \"Add or remove an index\" in docs/services.md.",
				Line(b.Name), b.Group, remedy)})
		}
	}
	return list
}
