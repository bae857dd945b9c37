package timeline

import (
	"bytes"
	"fmt"
	"time"

	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/replica"
	"github.com/connectraft/connect/internal/operate/backup"
)

// All int64 times in this package are Unix nanoseconds.

// content summarizes an intact backup file.
type content struct {
	backup.Header
	digest [32]byte
	parts  []part
}

// part summarizes one group's data in a file. Clock is its latest timestamp, and is also set for a log range.
type part struct {
	backup.Group
	cut     backup.Position // last entry before the target time, or zero
	catalog *apply.Catalog  // set for a snapshot of group 1
	changes []change        // set for a log range of group 1
}

// change is a command that creates or removes a group. The catalog may reject it.
type change struct {
	index, group uint64
	clock        int64
	command      []byte
}

// readContent reads and verifies a file. until is the target time.
func readContent(store backup.Store, name string, until int64) (*content, error) {
	c := &content{}
	b, err := backup.Read(store, name, func(g *backup.Group, b *backup.Reader) (err error) {
		p := part{Group: *g}
		switch {
		case g.IsLog():
			err = eachEntry(g, b, func(at backup.Position, e replica.Unpacked) error { return p.add(at, e, until) })
		case g.ID == apply.FirstGroup && !g.IsLost():
			p.catalog, err = apply.ReadCatalog(b)
		}
		c.parts = append(c.parts, p)
		return err
	})
	if err != nil {
		return nil, err
	}
	c.Header, c.digest = b.Header(), b.Digest()
	return c, nil
}

func (p *part) add(at backup.Position, e replica.Unpacked, until int64) error {
	if p.Clock = max(p.Clock, e.Clock); p.Clock < until {
		p.cut = at
	}
	for i := 0; i < e.Commands && p.ID == apply.FirstGroup; i++ {
		c, err := e.Next()
		if err != nil {
			return err
		}
		if group, _, ok := apply.ParseCatalogCommand(c.Data); ok && c.System {
			p.changes = append(p.changes, change{at.Index, group, p.Clock, bytes.Clone(c.Data)})
		}
	}
	return nil
}

// earliestTime returns the earliest time that can be restored from this full backup.
func (c *content) earliestTime() int64 {
	at := c.Taken.UnixNano()
	for _, p := range c.parts {
		at = max(at, p.Clock+1)
	}
	return at
}

// ahead returns how far the log's timestamps are ahead of the sending member's clock. Only the first part counts, because later
// ones may have been read long after the file was started.
func (c *content) ahead() time.Duration {
	if len(c.parts) == 0 || !c.parts[0].IsLog() {
		return 0
	}
	return time.Duration(max(0, c.parts[0].Clock-c.Taken.UnixNano()))
}

// eachEntry calls visit for each entry with commands in a log range.
func eachEntry(g *backup.Group, b *backup.Reader, visit func(backup.Position, replica.Unpacked) error) error {
	for index := g.After.Index + 1; index <= g.Index; index++ {
		term, data, err := b.Entry()
		if err == nil && len(data) > 0 {
			var e replica.Unpacked
			if e, err = replica.Unpack(data); err == nil {
				err = visit(backup.Position{Index: index, Term: term}, e)
			}
		}
		if err != nil {
			return fmt.Errorf("group %d, entry %d: %w", g.ID, index, err)
		}
	}
	return nil
}
