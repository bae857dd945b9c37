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
	if i := slices.IndexFunc(rows, Row.hasIndexMismatch); i >= 0 {
		list = append(list, Advice{Situation: IndexMismatch, Member: rows[i].ID, Text: fmt.Sprintf("On member %d, %s, so queries can miss rows. "+
			"If the function was edited, roll back. If all members run the edit, first stop writes and take a snapshot on each, or the replay "+
			"can undo acknowledged writes. If rows were written meanwhile or the mismatch remains, also replace the index. Run \"connect "+
			"status --wait --may-differ\" after each restart. See \"Replace an index\" in docs/tables.md.", rows[i].ID, rows[i].indexMismatch)})
	}
	for _, r := range rows {
		if i := r.blockedIndex(); i >= 0 {
			b, remedy := r.Indexes[i], "Change or delete the rows with duplicate keys"
			if b.Duplicates == 0 {
				remedy = "Free or add memory or disk space"
			}
			list = append(list, Advice{Situation: IndexBlocked, Member: r.ID, Text: fmt.Sprintf("The build of index %s in group %d is blocked, "+
				"so its queries fail. %s, or remove the index with Until. See docs/tables.md.", Line(b.Name), b.Group, remedy)})
		}
	}
	return list
}
