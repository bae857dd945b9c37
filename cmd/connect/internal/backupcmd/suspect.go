package backupcmd

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/connectraft/connect/cmd/connect/internal/remote"
	"github.com/connectraft/connect/internal/operate/backup"
	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/system/warnings"
)

// checkState prints the problems that make a backup from source suspect, and returns the kind of the
// first one, or "". It omits other warnings, because cron mails all output.
func (t *backupClient) checkState(responses []overview.Response, source uint64) (suspect string) {
	for _, w := range overview.Warnings(overview.Rows(responses, remote.FirstGroup)) {
		isFromSource := w.Scope == warnings.Source && slices.Contains(w.Members, source)
		if w.Scope == warnings.AnyMember || isFromSource {
			t.Logf("warning: %s", w.Text)
			suspect = cmp.Or(suspect, w.Kind)
		}
	}

	if slices.ContainsFunc(responses, reportsDivergence) {
		t.Logf("warning: replicas have diverged, so the backup from member %d may be wrong: see connect status", source)
		suspect = cmp.Or(suspect, "diverged")
	}
	return suspect
}

// reportsDivergence reports whether a member differs from another one in any group, or has found its own state inconsistent.
func reportsDivergence(a overview.Response) bool { return a.Err == nil && len(a.Status.Differing) > 0 }

// warnIfSuspect names the last clean backup if the full backup at path is suspect. suspect is from its header.
func warnIfSuspect(w io.Writer, store backup.Store, path, suspect string) {
	if suspect == "" {
		return
	}

	files := []backup.File{{Path: resolveLinks(path) + cleanSuffix, IsFull: true}}
	if dir, isNumbered := strings.CutSuffix(path, backup.FileName(fileNumber(path), true)); isNumbered {
		files, _ = backup.ListAll(store, cmp.Or(dir, ".")) // the warning matters even without the name
	}
	advice := "no clean backup was found with it, so keep any older ones"
	if clean, err := backup.LastClean(store, files); err == nil && clean.Path != "" {
		advice = "the last clean backup is " + clean.Path
	}
	_, _ = fmt.Fprintf(w, "warning: %s is SUSPECT (%q): its state may be wrong, incomplete or unloadable; %s\n",
		path, suspect, advice)
}
