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

func TestAdviceForADiskThatIsTooFullForASnapshot(t *testing.T) {
	const mib = 1 << 20
	for name, test := range map[string]struct {
		shortage              string
		free, snapshot, state int64
		want                  bool
	}{
		"no free byte":                     {admin.ShortageTight, 0, 0, 0, true},
		"no snapshot yet":                  {admin.ShortageTight, 4096, 0, 0, true},
		"a large snapshot":                 {admin.ShortageTight, 2000 * mib, 5000 * mib, 0, true},
		"no space to copy an on-disk file": {"", 2000 * mib, 0, 5000 * mib, true},
		"a small disk with enough space":   {admin.ShortageTight, 100 * mib, 50 * mib, 0, false},
		"an on-disk file that fits":        {"", 2000 * mib, 0, 1000 * mib, false},
	} {
		responses := three()
		s := responses[1].Status
		s.Disk = admin.Disk{Shortage: test.shortage, FreeBytes: test.free, TotalBytes: 1 << 40}
		s.Log.DiskBytes, s.Groups[0].SnapshotBytes, s.Groups[0].StateBytes = 128*mib, test.snapshot, test.state

		rows := overview.Rows(responses, 1)
		list := overview.Next(responses, rows, 1)
		got := len(list) == 1 && strings.Contains(list[0].Text, "snapshots and backups may fail") && list[0].Command == ""
		if verdict := overview.Verdict(rows); got != test.want || verdict != nil {
			t.Errorf("%s: advice %v and verdict %v, want advice = %v and no verdict", name, list, verdict, test.want)
		}
	}
}
