package backupcmd

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/connectraft/connect/cmd/connect/internal/cli"
	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/backup"
	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/vfs"
)

const (
	followPeriod = time.Second
	// followBytes is how much log may follow a whole backup before the next whole backup is taken, because a restored
	// cluster has to apply that log. If the whole backup is larger, its size is the limit.
	followBytes = 256 << 20
	// wholePause is the wait after a whole backup has failed. Each attempt makes a member write snapshots.
	wholePause = 10 * time.Second
	// lockName is the file that the process which follows a directory keeps locked.
	lockName = "lock"
)

// chain is a directory that is kept up to date with a cluster: see chain.go of package backup for its files. The log is
// still followed while a whole backup is taken, so the directory always restores the newest state that it can.
type chain struct {
	*backupClient
	dir    string
	every  time.Duration
	keep   time.Duration // for how long every moment can be restored; 0 = since the last whole backup
	number uint64        // of the last file that was begun
	newest uint64        // the highest number of a complete file

	lock      os.FileInfo // of the lock file that this process holds
	needed    []string    // the files of the newest state: a whole backup, and the log after it
	lastCheck int         // the index in needed of the file that was checked last

	asOf time.Time // when a member that did not lag has last answered
	lags int       // answers since then, from the present source

	whole *backup.Summary // the last whole backup in the directory, nil = there is none
	at    time.Time       // when that was begun
	since int64           // bytes of the log after it
	wants bool            // a new whole backup is needed, whatever the age of the last
	rests time.Time       // no whole backup begins before this time, because the last one has failed
	taken chan wholeTaken // receives the whole backup under way; nil = there is none

	mu struct {
		sync.Mutex
		have map[uint64]backup.Position // where the log of each group is to be followed from
		lost map[uint64]bool            // groups whose log was lost: the next whole backup has their state
		// history is the history that the directory belongs to, known even if some files are damaged.
		history backup.History
	}
}

type wholeTaken struct {
	number uint64
	*backup.Summary
	err      error
	unpruned error // why older files were not removed
}

// follow keeps a directory up to date until ctx ends. keep is nil if --keep is not given.
func follow(ctx context.Context, t *backupClient, dir string, every time.Duration, keep *time.Duration) error {
	var number uint64 // never reused, because a copy of the directory may still have the deleted files
	for {
		c := &chain{backupClient: t, dir: dir, every: every, number: number}
		err := c.run(ctx, keep)
		if !errors.Is(err, errLockLost) {
			return err
		}
		t.Say("%s: %v; restarting", dir, err)
		number = c.number
		if c.keep > 0 {
			keep = &c.keep
		}
	}
}

// run locks the directory and follows the cluster, until ctx ends or the lock is lost.
func (c *chain) run(ctx context.Context, keep *time.Duration) error {
	if err := (vfs.OS{}).MkdirAll(c.dir); err != nil {
		return cli.Failf("%w", err)
	}
	lockPath := filepath.Join(c.dir, lockName)
	lock, err := vfs.OS{}.Lock(lockPath)
	if errors.Is(err, vfs.ErrLocked) {
		return cli.Failf("%s is in use by another backup process: %w", c.dir, err)
	}
	if err != nil {
		return cli.Failf("%w", err)
	}
	defer func() { _ = lock.Close() }()
	if c.lock, err = os.Stat(lockPath); err != nil {
		return cli.Failf("%w", err)
	}
	c.accepts, c.lagged = c.check, make(map[uint64]time.Time)
	c.mu.have, c.mu.lost = make(map[uint64]backup.Position), make(map[uint64]bool)
	if err := c.resume(); err != nil {
		return err
	}
	if err := c.settleKeep(keep); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer func() {
		cancel()
		if c.taken != nil {
			<-c.taken
		}
	}()
	ticker := time.NewTicker(followPeriod)
	defer ticker.Stop()
	for {
		if err := c.step(ctx); err != nil && ctx.Err() == nil {
			return err
		}
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
		}
	}
}

// resume continues where the directory ends. A damaged directory keeps its files until a new whole backup is complete.
func (c *chain) resume() error {
	removeAbandoned(c.dir)
	files, err := backup.ListAll(c.dir)
	if err != nil {
		return cli.Failf("%w", err)
	}
	if len(files) == 0 {
		return nil
	}
	c.newest = files[len(files)-1].Number
	c.number = max(c.number, c.newest)
	c.recall()
	v, err := Verify(c.dir)
	if err != nil {
		c.Say("cannot resume from the existing files; taking a full backup: %v", err)
		return nil
	}
	c.whole, c.at, c.since, c.asOf = v.Full, v.Full.Taken, v.logBytes, v.AsOf()
	c.needed = v.files
	for group, end := range v.Ends {
		if end.IsLost {
			c.mu.lost[group], c.wants = true, true
		} else {
			c.mu.have[group] = end.Position
		}
	}
	return nil
}

// recall reads the history of the directory from the headers of its files. It skips damaged files, because the intact
// ones may be all that is left of the cluster and must not be overwritten by another history.
func (c *chain) recall() {
	files, err := backup.List(c.dir)
	if err != nil {
		return // resume reports the error
	}
	last := 0 // the newest whole backup; before it the whole backups are enough
	for i, f := range files {
		if f.IsWhole {
			last = i
		}
	}
	for i, f := range files {
		if i < last && !f.IsWhole {
			continue
		}
		if h, err := backup.ReadHeader(f.Path); err == nil {
			_ = c.mu.history.Add(h) // a file of another history was about to be removed
		}
	}
}

// step does the work that is due. It returns only errors that a retry cannot mend.
func (c *chain) step(ctx context.Context) error {
	if err := c.checkFiles(); err != nil {
		return err
	}
	select {
	case w := <-c.taken:
		c.taken = nil
		if err := c.endWhole(&w); err != nil {
			return err
		}
	default:
	}
	// The log comes first: after an interruption, the snapshots for a whole backup would let the member truncate it.
	if err := c.followLog(ctx); err != nil {
		return err
	}
	if c.taken == nil && c.isDue() {
		c.beginWhole(ctx)
	}
	return nil
}

func (c *chain) isDue() bool {
	if time.Now().Before(c.rests) {
		return false
	}
	return c.whole == nil || c.wants || time.Since(c.at) >= c.every || c.since > max(c.whole.Bytes, followBytes)
}

// beginWhole starts a whole backup while the log is still followed. Log files that are written meanwhile get higher numbers.
func (c *chain) beginWhole(ctx context.Context) {
	c.number++
	number, taken := c.number, make(chan wholeTaken, 1)
	c.taken, c.wants, c.at, c.since = taken, false, time.Now(), 0
	isFirst := c.whole == nil
	t := &backupClient{Cluster: c.Clone(), rate: c.rate, accepts: c.check, begins: func(g *backup.Group) { c.beginGroup(g, isFirst) }}
	go func() {
		s, err := t.save(ctx, &admin.Backup{}, filepath.Join(c.dir, backup.FileName(number, true)))
		w := wholeTaken{number: number, Summary: s, err: err}
		w.unpruned = c.prune(&w) // here, because it reads a whole backup
		taken <- w
	}()
}

// beginGroup is called when a whole backup reaches a group. For the first whole backup, and for a group whose log was
// lost, it starts to follow the log from the position of that state. A group that was created since the last whole
// backup gets its state with the log instead, because the backup under way counts only once it is complete.
func (c *chain) beginGroup(g *backup.Group, isFirst bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, follows := c.mu.have[g.ID]; !follows && (isFirst || c.mu.lost[g.ID]) {
		c.mu.have[g.ID] = g.Position
		delete(c.mu.lost, g.ID)
	}
}

// endWhole handles the result of a whole backup.
func (c *chain) endWhole(w *wholeTaken) error {
	if errors.Is(w.err, errOtherHistory) {
		return w.err
	}
	if w.unpruned != nil && !errors.Is(w.unpruned, os.ErrNotExist) { // checkFiles handles a deleted directory
		return cli.Failf("%w", w.unpruned)
	}
	if w.err != nil {
		c.wants, c.rests = true, time.Now().Add(wholePause)
		c.Say("full backup failed, will retry: %v", w.err)
		c.ReloadMembers()
		return nil
	}
	c.whole, c.newest = w.Summary, max(c.newest, w.number)
	name := backup.FileName(w.number, true)
	c.needed = slices.DeleteFunc(c.needed, func(path string) bool {
		number, _, _ := backup.ParseFileName(filepath.Base(path))
		return number < w.number
	})
	c.needed = slices.Insert(c.needed, 0, filepath.Join(c.dir, name))
	if err := c.report(name, w.Summary); err != nil {
		c.Say("failed to print the backup summary; backups continue: %v", err)
	}
	return nil
}

// check refuses a backup of another history, in which the same index and term may mean another entry.
func (c *chain) check(h *backup.Header) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.mu.history.Add(h); err != nil {
		return cli.Failf("%s %w and was not modified: %w; to back up the current cluster, choose another directory; to restore the old "+
			"cluster, see \"Restore\" in docs/backup.md", c.dir, errOtherHistory, err)
	}
	return nil
}

var errOtherHistory = errors.New("contains backups of a different cluster")

// followLog adds what was written since the last time.
func (c *chain) followLog(ctx context.Context) error {
	c.mu.Lock()
	// The states that are lacking come with the whole backup that is under way, or about to begin.
	wanted := &admin.Backup{Only: c.whole == nil || (c.taken != nil || c.isDue()) && len(c.mu.lost) > 0}
	for group, at := range c.mu.have {
		wanted.Have = append(wanted.Have, admin.Have{Group: group, Index: at.Index, Term: at.Term})
	}
	c.mu.Unlock()
	if len(wanted.Have) == 0 {
		return nil
	}
	name := backup.FileName(c.number+1, false)
	s, err := c.save(ctx, wanted, filepath.Join(c.dir, name))
	if errors.Is(err, errOtherHistory) {
		return err
	}
	if err != nil {
		c.Say("log backup failed%s: %v", c.asOfText(), err)
		c.wants = c.wants || c.keep > 0 && errors.Is(err, syscall.ENOSPC) // the attempt removes what has expired
		c.ReloadMembers()
		return nil
	}
	if !s.Lags { // a lagging member may have a stale membership
		c.Track(ctx, c.source.Admin)
	}
	c.noteAnswer(s)
	if len(s.Groups) == 0 {
		return nil
	}
	c.number++
	c.newest = c.number
	c.since += s.Bytes
	c.needed = append(c.needed, filepath.Join(c.dir, name))
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, g := range s.Groups {
		if !g.IsLost() {
			c.mu.have[g.ID] = g.Position
			delete(c.mu.lost, g.ID)
			continue
		}
		c.Say("the log of group %d after index %d is no longer available: taking a full backup", g.ID,
			c.mu.have[g.ID].Index)
		delete(c.mu.have, g.ID)
		c.mu.lost[g.ID], c.wants = true, true
	}
	return nil
}

// report prints that there is a whole backup.
func (c *chain) report(name string, s *backup.Summary) error {
	if c.JSON {
		if err := c.PrintJSON(show(s, name)); err != nil {
			return err
		}
	} else {
		c.Printf("%s %s: full backup of %s, %d groups, from member %d\n", time.Now().Format(time.RFC3339), name,
			overview.Bytes(s.Bytes), len(s.Groups), s.Member)
	}
	return cli.Flush(c.OutOrStdout())
}
