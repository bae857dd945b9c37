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

func (r Row) hasIndexMismatch() bool { return r.member && r.indexMismatch != "" }

func indexAdvice(rows []Row) (list []Advice) {
	for _, r := range rows {
		if r.hasIndexMismatch() {
			list = append(list, Advice{Situation: IndexMismatch, Member: r.ID, Text: fmt.Sprintf("On member %d, %s, so queries can miss rows. "+
				"If the function was edited, roll back. If the mismatch remains, replace the index with one of another name. Run \"connect "+
				"status --wait --may-differ\" after each restart. See \"Replace an index\" in docs/tables.md.", r.ID, r.indexMismatch)})
		}
		if i := r.blockedIndex(); i >= 0 {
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
