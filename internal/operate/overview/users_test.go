package overview_test

import (
	"slices"
	"testing"

	"github.com/connectraft/connect/internal/operate/overview"
)

func TestWarningsNameMembersWithDifferentUsers(t *testing.T) {
	for name, test := range map[string]struct {
		fingerprints [3]string
		want         []string // the members of each warning
	}{
		"equal users":                {[3]string{"a", "a", "a"}, nil},
		"an older release":           {[3]string{"a", "", "a"}, nil},
		"one member differs":         {[3]string{"a", "b", "a"}, []string{"1 3", "2"}},
		"two differ, one is unknown": {[3]string{"", "a", "b"}, []string{"2", "3"}},
	} {
		responses := three()
		for i, fingerprint := range test.fingerprints {
			responses[i].Status.UsersFingerprint = fingerprint
		}

		rows := overview.Rows(responses, 1)
		var got []string
		for _, w := range overview.Warnings(rows) {
			got = append(got, overview.IDs(w.Members))
		}
		if err := overview.Verdict(rows); !slices.Equal(got, test.want) || err != nil {
			t.Errorf("%s: warnings for %q and verdict %v, want %q and no verdict", name, got, err, test.want)
		}
	}
}
