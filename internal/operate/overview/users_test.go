package overview_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/operate/overview"
)

func TestWarningsNameMembersWithDifferentUsers(t *testing.T) {
	for name, test := range map[string]struct {
		fingerprints [3]string
		want         []string // the members of each warning
	}{
		"equal users":                {[3]string{"a", "a", "a"}, nil},
		"an unreachable member":      {[3]string{"a", "", "a"}, nil},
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
		if err := overview.Verdict(rows); !slices.Equal(got, test.want) || (err != nil) != (got != nil) {
			t.Errorf("%s: warnings for %q and verdict %v, want %q, and a verdict with them", name, got, err, test.want)
		}
		if err := overview.Verdict(overview.IgnoreDegraded(rows)); err != nil {
			t.Errorf("%s: --wait would wait for: %v", name, err)
		}
	}
}

func TestUnusableUsersFileIsUnhealthy(t *testing.T) {
	responses := three()
	responses[1].Status.UsersRejected = true
	if overview.Verdict(overview.Rows(responses, 1)) == nil {
		t.Error("the cluster is healthy")
	}
}

func TestWarningNamesAMemberWithoutAuthentication(t *testing.T) {
	for fingerprints, wantCount := range map[[3]string]int{{"a", "a", "none"}: 1, {"none", "", "none"}: 0} {
		responses := three()
		for i, fingerprint := range fingerprints {
			responses[i].Status.UsersFingerprint = fingerprint
		}

		list := overview.Warnings(overview.Rows(responses, 1))
		if len(list) != wantCount {
			t.Errorf("%q: warnings = %v, want %d", fingerprints, list, wantCount)
		}
		for _, w := range list {
			if overview.IDs(w.Members) != "3" || !strings.Contains(w.Text, "access.users") {
				t.Errorf("%q: warning = %v, want one that tells member 3 to set access.users", fingerprints, w)
			}
		}
	}
}

func TestOutvotedUsersFileIsReported(t *testing.T) {
	responses := three()
	responses[0].Status.UsersFingerprint, responses[1].Status.UsersFingerprint = "a", "b"
	responses[1].Status.UsersRevoked = true

	if r := overview.Rows(responses, 1)[1]; r.Healthy || !strings.Contains(r.Error, "the majority") {
		t.Errorf("healthy: %v, error %q; want the outvoted file", r.Healthy, r.Error)
	}
}
