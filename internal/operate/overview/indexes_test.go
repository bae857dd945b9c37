package overview_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/operate/overview"
)

func TestOnlyAnIsolatedIndexMismatchRejoins(t *testing.T) {
	const mismatch = "the index name does not match its key function"
	const rejoin, replace = `see "Empty a data directory"`, "also replace the index"
	for name, test := range map[string]struct {
		change func([]overview.Response)
		want   string
	}{
		"outvoted":         {func(a []overview.Response) { diverge(a, 1, 2, 3) }, rejoin},
		"not compared yet": {func(a []overview.Response) { diverge(a, 1) }, rejoin},
		"in another group": {func(a []overview.Response) {
			for _, response := range a {
				response.Status.Differing = []uint64{8}
			}
		}, rejoin},
		"no quorum without it": {func(a []overview.Response) { diverge(a, 1, 2, 3); setDown(a, 3) }, replace},
		"the others disagree":  {func(a []overview.Response) { diverge(a, 1, 2, 3); diverge(a, 2, 3) }, replace},
		"two mismatches":       {func(a []overview.Response) { a[1].Status.IndexMismatch = mismatch }, replace},
	} {
		responses := three()
		responses[0].Status.IndexMismatch = mismatch
		test.change(responses)

		advice := overview.Next(responses, overview.Rows(responses, 1), 1)
		i := slices.IndexFunc(advice, func(a overview.Advice) bool { return a.Situation == overview.IndexMismatch })
		if i < 0 || advice[i].Member != 1 || !strings.Contains(advice[i].Text, test.want) {
			t.Errorf("%s: got the advice %+v, want %q for member 1", name, advice, test.want)
		}
	}
}
