package adminport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"time"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/backup"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/backend"
)

const (
	backupBytesMax  = 1 << 20         // of the body: what the caller has of each of many groups
	backupWriteTime = time.Minute     // for the caller to take a frame, at whatever rate it reads
	backupAlive     = 5 * time.Second // between two signs of life while a snapshot is written
	backupLogBytes  = 256 << 10       // of the log, read at once
	backupGroupWait = 10 * time.Second
	backupGroupPoll = 100 * time.Millisecond
)

// backupLogPath is where a caller asks every second for what came after its backup. That gets no line in the log.
const backupLogPath = "/v1/backup/log"

// postBackup streams the groups of the cluster as they are on this node. It is no GET, because the node writes
// snapshots for it: no web page may have it do that.
func (a *Port) postBackup(w http.ResponseWriter, r *http.Request) {
	var wanted admin.Backup
	if err := decodeUpTo(w, r, backupBytesMax, &wanted); err != nil {
		answerError(w, err)
		return
	}
	s, release, err := a.openStreamOf(w, "application/octet-stream")
	if err != nil {
		answerError(w, err)
		return
	}
	defer release()
	b := &backupStream{backend: a.backend, isIncremental: len(wanted.Have) > 0 || wanted.Only, only: wanted.Only,
		have: make(map[uint64]admin.Have), done: make(map[uint64]bool)}
	for _, h := range wanted.Have {
		b.have[h.Group] = h
	}
	h := backup.Header{Cluster: a.backend.Config.Cluster.ID, Generation: a.backend.Node.Generation(),
		Member: a.backend.Config.Node.ID, Taken: time.Now().UTC().Truncate(time.Millisecond), Program: a.backend.Version,
		Incarnations: a.incarnations()}
	if first := a.backend.Node.Group(backend.FirstGroup); first != nil {
		h.MembersChanged, h.Applied = first.Membership().Version, first.Applied()
	}
	b.out, err = backup.NewWriter(backupWriter{s}, h)
	if err != nil {
		return // the caller has left
	}
	if err := b.send(r.Context()); err != nil {
		a.backend.Logger.Warn("backup not sent", "to", r.RemoteAddr, "err", err)
		_ = b.out.Fail(err) // the caller may be gone
		return
	}
	_ = b.out.Close()
}

// incarnations returns those of the members that this node knows. The cluster registers them when all of its first
// members have met; this node knows its own from the beginning.
func (a *Port) incarnations() map[uint64]uint64 {
	known := make(map[uint64]uint64)
	if first := a.backend.Node.Group(backend.FirstGroup); first != nil {
		m := first.Membership()
		for _, member := range slices.Concat(m.Voters, m.Learners, m.Leaving) {
			if member.Incarnation != 0 {
				known[member.ID] = member.Incarnation
			}
		}
	}
	known[a.backend.Config.Node.ID] = a.backend.Node.Incarnation()
	return known
}

// backupWriter gives the caller time for each write.
type backupWriter struct{ *stream }

func (w backupWriter) Write(p []byte) (int, error) {
	if err := w.controller.SetWriteDeadline(time.Now().Add(backupWriteTime)); err != nil {
		return 0, err
	}
	n, err := w.w.Write(p)
	if err == nil {
		err = w.controller.Flush()
	}
	return n, err
}

// backupStream sends one backup.
type backupStream struct {
	backend       *backend.Backend
	out           *backup.Writer
	isIncremental bool // the caller has something, and wants what came after it
	only          bool
	have          map[uint64]admin.Have
	done          map[uint64]bool
}

// send sends all groups. The first one says which others there are, so it comes last: a group that was removed
// meanwhile is in the backup and not in the catalog, which takes it away. One that was created meanwhile is sent after
// it.
func (b *backupStream) send(ctx context.Context) error {
	for range 2 {
		groups, err := b.groups(ctx)
		if err != nil {
			return err
		}
		slices.Reverse(groups)
		for _, id := range groups {
			if b.done[id] {
				continue
			}
			b.done[id] = true
			if err := b.sendGroup(ctx, id); err != nil && !errors.Is(err, node.ErrGroupRemoved) {
				return fmt.Errorf("group %d: %w", id, err)
			}
		}
	}
	return nil
}

// groups returns the ids of all groups, in order. For a caller that has the rest those will do which this node knows: to
// ask the leader would wake the first group every time.
func (b *backupStream) groups(ctx context.Context) ([]uint64, error) {
	if b.isIncremental {
		return b.backend.Node.KnownGroups(), nil
	}
	return b.backend.Node.Catalog(ctx)
}

func (b *backupStream) sendGroup(ctx context.Context, id uint64) error {
	have, ok := b.have[id]
	if !ok && b.only {
		return nil
	}
	g, err := b.awaitGroup(ctx, id)
	if g == nil {
		return err
	}
	if !ok {
		return b.sendState(ctx, g)
	}
	if err := g.Ready(); err != nil {
		return err
	}
	log, err := g.OpenLog(have.Index, have.Term)
	if err != nil { // it does not go on there any more
		return b.out.Begin(backup.Group{ID: id})
	}
	return b.sendLog(id, have, log)
}

// awaitGroup returns a group when it serves here: one that was just created begins a moment after the others know of it. It
// returns nil for one that was removed meanwhile.
func (b *backupStream) awaitGroup(ctx context.Context, id uint64) (*node.Group, error) {
	ctx, cancel := context.WithTimeout(ctx, backupGroupWait)
	defer cancel()
	for {
		g := b.backend.Node.Group(id)
		if g != nil && g.Ready() == nil {
			return g, nil
		}
		if ids, err := b.groups(ctx); err == nil && !slices.Contains(ids, id) {
			return nil, nil
		}
		select {
		case <-time.After(backupGroupPoll):
			continue
		case <-ctx.Done():
		}
		if g == nil {
			return nil, errors.New("it does not run on this member")
		}
		return g, nil // which says itself what is wrong
	}
}

// sendLog sends the log of a group after what the caller has, unless that is all.
func (b *backupStream) sendLog(id uint64, have admin.Have, sendLog *node.LogReader) error {
	index, term := sendLog.Last()
	if index == have.Index {
		return nil
	}
	err := b.out.Begin(backup.Group{ID: id, After: backup.Position{Index: have.Index, Term: have.Term},
		Position: backup.Position{Index: index, Term: term}})
	for err == nil {
		var entries []node.LogEntry
		entries, err = sendLog.Read(backupLogBytes)
		for i := 0; i < len(entries) && err == nil; i++ {
			err = b.out.Entry(entries[i].Term, entries[i].Data)
		}
	}
	if err == io.EOF {
		return nil
	}
	return err
}

// sendState sends the whole state of a group. While the node writes a snapshot the caller hears that it lives.
func (b *backupStream) sendState(ctx context.Context, g *node.Group) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type opened struct {
		*node.SnapshotReader
		err error
	}
	opening := make(chan opened, 1)
	go func() {
		r, err := g.OpenSnapshot(ctx)
		opening <- opened{r, err}
	}()
	alive := time.NewTicker(backupAlive)
	defer alive.Stop()
	var unheard error
	for {
		select {
		case <-alive.C:
			if unheard = b.out.Alive(); unheard != nil {
				cancel()
			}
		case o := <-opening:
			if o.err != nil {
				return errors.Join(unheard, o.err)
			}
			return errors.Join(unheard, b.copySnapshot(g.ID(), o.SnapshotReader), o.Close())
		}
	}
}

func (b *backupStream) copySnapshot(id uint64, r *node.SnapshotReader) error {
	m := r.Meta()
	err := b.out.Begin(backup.Group{ID: id, Position: backup.Position{Index: m.Index, Term: m.Term}, Clock: m.Time,
		Machine: m.Machine, Version: m.Version})
	if err != nil {
		return err
	}
	_, err = io.Copy(b.out, r)
	return err
}
