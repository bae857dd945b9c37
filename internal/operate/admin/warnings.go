package admin

import (
	"regexp"
	"strings"

	"github.com/connectraft/connect/internal/system/warnings"
)

// sourcePhrases matches the other warnings of release 0.13 that affect a backup from their member.
var sourcePhrases = regexp.MustCompile("its own marshal method|misreads the restored backup|" +
	"the restore did not write|the ID of a removed group|Close are never called")

// AllWarnings returns the node's warnings. Release 0.13 sends only texts, so their phrases decide the
// scope, and the kind where a caller needs it. The connect command of 0.13 searches for the same
// phrases in this release's texts, so those must keep them.
func (s *Status) AllWarnings() (list []warnings.Warning) {
	if s.WarningDetails != nil {
		return s.WarningDetails
	}

	for _, text := range s.Warnings {
		w := warnings.Warning{Text: text}
		switch { // widest scope first, because a text can quote the user's errors
		case strings.HasPrefix(text, "Restore rejected an intact snapshot"):
			w.Kind, w.Scope = warnings.RejectedSnapshot.Name, warnings.AnyMember
		case strings.Contains(text, "neither served nor backed up"):
			w.Scope = warnings.AnyMember
		case strings.HasPrefix(text, "a replay has changed the result"):
			w.Kind, w.Scope = warnings.ChangedReplay.Name, warnings.Source
		case sourcePhrases.MatchString(text):
			w.Scope = warnings.Source
		}
		list = append(list, w)
	}
	return list
}
