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

func isBlocked(b admin.IndexBuild) bool { return b.IsBlocked }

func (r Row) hasIndexMismatch() bool { return r.member && r.indexMismatch != "" }

// markBlockedBuilds marks the leaders with a blocked index build as unhealthy. They still serve, so other errors take precedence.
func markBlockedBuilds(rows []Row) {
	for i := range rows {
		if r := &rows[i]; r.Healthy && slices.ContainsFunc(r.Indexes, isBlocked) {
			r.Healthy, r.Error, r.onlyDegraded = false, "an index build is blocked", true
		}
	}
}

func indexAdvice(rows []Row) (list []Advice) {
	for _, r := range rows {
		if r.hasIndexMismatch() {
			list = append(list, Advice{Situation: IndexMismatch, Member: r.ID, Text: fmt.Sprintf("On member %d, %s, so queries can miss rows. "+
				"If the function was edited, roll back. If the mismatch remains, replace the index with one of another name. Run \"connect "+
				"status --wait --may-differ\" after each restart. See \"Replace an index\" in docs/tables.md.", r.ID, r.indexMismatch)})
		}
		if i := slices.IndexFunc(r.Indexes, isBlocked); i >= 0 {
			b, remedy := r.Indexes[i], "Change or delete the rows with duplicate keys"
			if b.IsPaused {
				remedy = "Free or add memory or disk space"
			}
			list = append(list, Advice{Situation: IndexBlocked, Member: r.ID, Text: fmt.Sprintf("The build of index %s in group %d is blocked, "+
				"so its queries fail. %s, or remove the index with Until. See docs/tables.md.", Line(b.Name), b.Group, remedy)})
		}
	}
	return list
}
