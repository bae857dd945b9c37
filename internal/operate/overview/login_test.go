package overview_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/system/errcode"
)

func TestAdviceForAccessErrors(t *testing.T) {
	t.Parallel()
	const otherCA = "the certificate is not signed by a CA that is trusted here"
	fail := func(a []overview.Response, err error, ids ...int) {
		for _, id := range ids {
			a[id-1].Status, a[id-1].Err = nil, err
		}
	}
	for _, test := range []struct {
		name     string
		change   func([]overview.Response)
		want     []string // substrings of the verdict and the advice
		unwanted string
	}{
		{"every member has an expired certificate or is down", func(a []overview.Response) { expire(a, 1, 3); setDown(a, 2) },
			[]string{"availability is unknown: 2 of 3", "If the CA key is lost", "Member 2 is unreachable"}, "recover"},
		{"the leader's certificate expired", func(a []overview.Response) { expire(a, 1) }, []string{"availability is unknown"}, "recover"},
		{"a quorum has no leader", func(a []overview.Response) { expire(a, 1); leaderless(a) }, []string{"no leader is serving;"}, "unknown"},
		{"no member responds", func(a []overview.Response) { setDown(a, 1, 2, 3) }, []string{"no member is reachable", "cluster file"}, "no leader"},
		{"down member, possibly stale config", func(a []overview.Response) { setDown(a, 3) }, []string{"addresses in its cluster file"}, "recover"},
		{"the token is rejected, and a member is down", func(a []overview.Response) {
			fail(a, &admin.Error{Kind: admin.KindDenied, Code: errcode.WrongPassword}, 1, 2)
			setDown(a, 3)
		}, []string{"availability is unknown", "the majority", "Locked out"}, "recover"},
		{"one member has a different CA, and another is down", func(a []overview.Response) {
			fail(a, &overview.TLSError{Err: errcode.UntrustedCA.Errorf(otherCA)}, 1)
			setDown(a, 2)
			leaderless(a)
		}, []string{"[ca-differs] Member 1", "[member-down] Member 2"}, "recover"},
		{"a member does not trust the operator's CA", func(a []overview.Response) {
			fail(a, &admin.Error{Kind: admin.KindForbidden, Code: errcode.UntrustedCA}, 3)
		}, []string{"[ca-differs] Member 3"}, "token"},
		{"only the operator trusts both CAs", func(a []overview.Response) {
			isolate(a[2:])
			a[2].Status.Peers = []admin.Peer{{ID: 1, LastError: otherCA}}
		}, []string{"[ca-differs] Member 3 cannot connect to member 1"}, "network"},
		{"the CA has expired", func(a []overview.Response) {
			fail(a, &overview.TLSError{Err: errcode.CAExpired.Errorf("a CA of the certificate has expired")}, 3)
		}, []string{"Replace the CA"}, "--renew"},
	} {
		responses := three()
		test.change(responses)
		if output := verdictAndAdvice(responses); strings.Contains(output, test.unwanted) ||
			slices.ContainsFunc(test.want, func(part string) bool { return !strings.Contains(output, part) }) {
			t.Errorf("%s: want %q without %q, got\n%s", test.name, test.want, test.unwanted, output)
		}
	}
}

// verdictAndAdvice returns the verdict and the advice.
func verdictAndAdvice(responses []overview.Response) string {
	rows := overview.Rows(responses, 1)
	output := fmt.Sprint(overview.Verdict(rows))
	for _, a := range overview.Next(responses, rows, 1) {
		output += "\n" + a.Lines("")
	}
	return output
}

func TestAdviceToReplaceDownMemberWithWaitingNode(t *testing.T) {
	t.Parallel()
	responses := append(three(), overview.Response{Member: admin.Member{ID: 4, Admin: "127.0.0.1:7204"},
		Status: &admin.Status{Self: admin.Member{ID: 4}, State: admin.StateWaiting, NotReady: "waits to be added"}})
	setDown(responses, 3)
	if output := verdictAndAdvice(responses); !strings.Contains(output, "connect member replace 3=127.0.0.1:7204 --admin 127.0.0.1:7201") {
		t.Error(output)
	}
}
