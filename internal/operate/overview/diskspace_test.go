package overview_test

import (
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/overview"
)

func TestAdviceForLowDiskSpace(t *testing.T) {
	const tight, small, none = admin.ShortageTight, admin.ShortageOnlySmall, admin.ShortageNoCommands
	for _, test := range []struct {
		shortages         [3]string
		wantText, command string
	}{
		{[3]string{tight, tight, tight}, "", ""},
		{[3]string{"", small, ""}, "member 2; another member is the leader. Member 2 has 1.0 MiB of archived log files in data/wal.ended", "connect snapshot 2 "},
		{[3]string{small, small, small}, "above 1 KiB are rejected", "connect snapshot 1 2 3 --all-groups "},
		{[3]string{none, small, none}, "re-enables writes", "connect snapshot 1 2 3 "},
	} {
		responses := three()
		responses[1].Status.Disk = admin.Disk{Ended: []string{"data/wal.ended"}, EndedBytes: 1 << 20}
		for i, s := range test.shortages {
			responses[i].Status.Disk.Shortage = s
		}
		rows := overview.Rows(responses, 1)
		list, verdict := overview.Next(responses, rows, 1), overview.Verdict(rows)
		if test.wantText == "" {
			if len(list) != 0 || verdict != nil {
				t.Errorf("%v: advice %v, verdict %v, want none", test.shortages, list, verdict)
			}
		} else if len(list) != 1 || !strings.Contains(list[0].Text, test.wantText) || !strings.HasPrefix(list[0].Command, test.command) || verdict == nil {
			t.Errorf("%v: advice %v, verdict %v, want %q and %q", test.shortages, list, verdict, test.wantText, test.command)
		}
	}
}
