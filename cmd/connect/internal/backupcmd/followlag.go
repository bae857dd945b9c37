package backupcmd

import (
	"path/filepath"
	"time"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/backup"
	"github.com/connectraft/connect/internal/vfs"
)

// lagsMax is how many answers in a row may come from a member that lags, before another member is asked. An election or
// a snapshot makes any member lag for a moment.
const lagsMax = 5

// noteAnswer records how far an answer with the log brings the directory, and which member to ask next.
func (c *chain) noteAnswer(s *backup.Summary) {
	if time.Until(s.Taken) > aheadMax {
		c.Say("the clock of member %d is ahead of the local clock: the backup may appear newer than it is", s.Member)
	}
	if s.Lags {
		if c.lags++; c.lags >= lagsMax {
			c.Say("member %d is lagging or partitioned%s: trying another member", s.Member, c.asOfText())
			c.lags, c.source, c.lagged[s.Member] = 0, admin.Member{}, time.Now()
		}
		return
	}
	c.lags, c.asOf = 0, s.Taken
	if len(s.Groups) > 0 || s.Only || c.whole == nil {
		return
	}
	content, err := backup.Checked(s.Header, c.newest)
	if err == nil {
		err = vfs.ReplaceFile(vfs.OS{}, filepath.Join(c.dir, backup.CheckedName), content)
	}
	if err != nil {
		c.Say("failed to update the backup timestamp; the backup is current but will appear older: %v", err)
	}
}

// asOfText continues a sentence that says why the directory is not up to date.
func (c *chain) asOfText() string {
	if c.whole == nil || c.asOf.IsZero() {
		return ""
	}
	return ", so writes after " + c.asOf.Format(time.RFC3339) + " may be missing"
}
