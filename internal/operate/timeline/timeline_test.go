package timeline_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/replica"
	"github.com/connectraft/connect/internal/operate/backup"
	"github.com/connectraft/connect/internal/operate/timeline"
	"github.com/connectraft/connect/internal/state/adapter"
	"github.com/connectraft/connect/statemachine"
)

type statelessMachine struct{}

func (statelessMachine) Apply(statemachine.Meta, []byte) ([]byte, error) { return nil, nil }
func (statelessMachine) Query([]byte) ([]byte, error)                    { return nil, nil }
func (statelessMachine) Snapshot(io.Writer) error                        { return nil }
func (statelessMachine) Restore(io.Reader) error                         { return nil }

// backupModel models a cluster and its continuous backup directory. Every event takes one second.
type backupModel struct {
	*testing.T
	dir       string
	now       int64 // seconds
	groups    map[uint64]*group
	isPartial bool // the backup requests only some groups
	number    uint64
	ahead     int64  // clock offset of the queried member
	suspect   string // stored in the next full backups

	previous uint64 // the last log backup; 0 writes files like release 0.6
}

type group struct {
	stage            *apply.State
	entries          [][]byte // from index 2 on
	times            []int64  // entry timestamps; 0 if an entry has none
	created, removed int64
	backedUp         uint64 // last index that is backed up; 0 if none
}

func at(seconds int64) time.Time { return time.Unix(1_800_000_000+seconds, 0) }

func newBackupModel(t *testing.T) *backupModel {
	w := &backupModel{T: t, dir: t.TempDir(), groups: map[uint64]*group{}}
	w.initGroup(1)
	return w
}

func (w *backupModel) must(err error) {
	w.Helper()
	if err != nil {
		w.Fatal(err)
	}
}

func (w *backupModel) initGroup(id uint64) {
	w.groups[id] = &group{stage: apply.New(adapter.New(statelessMachine{})), created: w.now}
	w.groups[id].stage.Init(apply.Position{Index: 1, Term: 1, Members: &pb.ConfState{Voters: []uint64{1}}}, nil)
}

// append adds an entry. Only entries with a command have a timestamp.
func (w *backupModel) append(id uint64, commands ...replica.Command) {
	w.now++
	g := w.groups[id]
	var data []byte
	var clock int64
	for _, c := range commands {
		data = binary.LittleEndian.AppendUint64([]byte{2}, uint64(at(w.now).UnixNano()))
		data, clock = replica.AppendCommand(binary.LittleEndian.AppendUint32(data, 1), c), w.now
	}
	g.entries, g.times = append(g.entries, data), append(g.times, clock)
	w.must(g.stage.ApplyEntry(&pb.Entry{Index: new(g.stage.Index() + 1), Term: new(uint64(1)), Data: data}, nil, nil))
}

func (w *backupModel) write(id uint64) { w.append(id, replica.Command{Data: []byte("write")}) }

func (w *backupModel) create(id uint64) {
	w.append(1, replica.Command{System: true, Data: apply.CreateGroup(id, 1, nil)})
	w.initGroup(id)
}

func (w *backupModel) remove(id uint64) {
	w.append(1, replica.Command{System: true, Data: apply.RemoveGroup(id)})
	w.groups[id].removed = w.now
}

// existing returns the groups in the order in which a member sends them.
func (w *backupModel) existing() []uint64 {
	ids := slices.DeleteFunc(slices.Sorted(maps.Keys(w.groups)), func(id uint64) bool { return w.groups[id].removed != 0 })
	slices.Reverse(ids)
	return ids
}

// file creates the next file, and returns a function that completes it.
func (w *backupModel) file(isFull, lags bool) (*backup.Writer, func() string) {
	w.now++
	w.number++
	path, content := filepath.Join(w.dir, backup.FileName(w.number, isFull)), &bytes.Buffer{}
	h := backup.Header{Cluster: "test", Taken: at(w.now + w.ahead), Lagging: lags, Partial: w.isPartial}
	if isFull {
		h.Suspect = w.suspect
	}
	if !isFull && w.previous != 0 {
		h.Previous, w.previous = w.previous, w.number
	}
	b, err := backup.NewWriter(content, h)
	w.must(err)
	return b, func() string {
		w.must(errors.Join(b.Close(), os.WriteFile(path, content.Bytes(), 0o600)))
		return path
	}
}

func (w *backupModel) sendState(b *backup.Writer, id uint64) {
	g := w.groups[id]
	p := g.stage.Position()
	w.must(errors.Join(b.Begin(backup.Group{ID: id, Position: backup.Position{Index: p.Index, Term: 1}, Clock: p.Clock}), g.stage.Snapshot(b)))
	if g.backedUp == 0 {
		g.backedUp = p.Index
	}
}

// fullBackup takes a full backup. It calls the given functions before each group.
func (w *backupModel) fullBackup(beforeGroup ...func()) string {
	b, end := w.file(true, false)
	for _, id := range w.existing() {
		for _, f := range beforeGroup {
			f()
		}
		w.sendState(b, id)
	}
	return end()
}

// poll backs up the entries since the last poll, except those of the lost groups.
func (w *backupModel) poll(lost ...uint64) string {
	b, end := w.file(false, false)
	for _, id := range w.existing() {
		switch g := w.groups[id]; {
		case g.backedUp == 0:
			w.sendState(b, id)
		case slices.Contains(lost, id):
			w.must(b.Begin(backup.Group{ID: id}))
			g.backedUp = 0
		case g.backedUp < g.stage.Index():
			w.must(b.Begin(backup.Group{ID: id, After: backup.Position{Index: g.backedUp, Term: 1},
				Position: backup.Position{Index: g.stage.Index(), Term: 1}}))
			for _, data := range g.entries[g.backedUp-1:] {
				w.must(b.Entry(1, data))
			}
			g.backedUp = g.stage.Index()
		}
	}
	return end()
}

// pollLagging polls a member that has none of the new entries.
func (w *backupModel) pollLagging() {
	_, end := w.file(false, true)
	end()
}

func (w *backupModel) corrupt(path string) { w.must(os.Truncate(path, 60)) }

// plan returns the plan for a point in time, or nil. It fails the test unless the plan has exactly the groups and writes that
// existed at that time.
func (w *backupModel) plan(moment int64) *timeline.Plan {
	w.Helper()
	p, err := timeline.PlanFor(backup.Local{}, w.dir, at(moment), false)
	if errors.Is(err, timeline.ErrNotCovered) {
		return nil
	}
	w.must(err)
	for id, g := range w.groups {
		cut, has := p.Cuts[id]
		if exists := g.created < moment && (g.removed == 0 || moment <= g.removed); has != exists {
			w.Fatalf("time %d: plan includes group %d = %v, want %v", moment, id, has, exists)
		}
		for i, clock := range g.times {
			if index := uint64(i + 2); has && clock != 0 && (clock < moment) != (index <= cut.Last.Index) {
				w.Fatalf("time %d: group %d is cut at index %d, but entry %d has the timestamp %d", moment, id, cut.Last.Index, index, clock)
			}
		}
	}
	return p
}

// checkRanges checks that Scan reports these ranges, and that PlanFor accepts exactly the times in them.
func (w *backupModel) checkRanges(want string) {
	w.Helper()
	kept, err := timeline.Scan(backup.Local{}, w.dir)
	w.must(err)
	var ranges [][2]int64
	for _, r := range kept.Ranges {
		ranges = append(ranges, [2]int64{r.From.Add(time.Second-1).Unix() - at(0).Unix(), r.To.Unix() - at(0).Unix()})
	}
	if got := fmt.Sprint(ranges); want != "" && got != want {
		w.Fatalf("ranges = %s, want %s", got, want)
	}
	for moment := range w.now + 2 {
		isListed := slices.ContainsFunc(ranges, func(r [2]int64) bool { return r[0] <= moment && moment <= r[1] })
		if isPlanned := w.plan(moment) != nil; isPlanned != isListed {
			w.Fatalf("time %d: has a plan = %v, which contradicts the ranges %v", moment, isPlanned, ranges)
		}
	}
}

// TestRanges checks which time ranges can be restored after each sequence of events. The numbers in comments are the time after a step.
func TestRanges(t *testing.T) {
	for _, test := range []struct {
		name, want string
		events     func(w *backupModel)
	}{
		{"writes during a full backup", "[[2 8]]", func(w *backupModel) {
			w.write(1)
			w.poll()                            // 4
			w.fullBackup(func() { w.write(2) }) // 7
			w.poll()
		}},
		{"a lost log", "[[2 3] [5 6]]", func(w *backupModel) {
			w.poll()   // 3
			w.write(2) // 4
			w.poll(2)
			w.poll()
		}},
		{"a group that is written before its state is fetched", "[[2 3] [5 5]]", func(w *backupModel) {
			w.create(3) // 3
			w.write(3)
			w.poll()
		}},
		{"the last writes of a removed group", "[[2 3] [6 6]]", func(w *backupModel) {
			w.poll() // 3
			w.write(2)
			w.remove(2) // 5
			w.poll()
		}},
		{"a member that lags", "[[2 2]]", func(w *backupModel) {
			w.write(2)
			w.pollLagging()
		}},
		{"a request for other groups", "[[2 2]]", func(w *backupModel) {
			w.isPartial = true
			w.poll()
		}},
		{"a corrupt full backup", "[[2 6]]", func(w *backupModel) {
			w.write(2)
			w.corrupt(w.fullBackup())
			w.write(2)
			w.poll()
		}},
		{"a corrupt log backup", "[[2 3] [5 7]]", func(w *backupModel) {
			w.poll() // 3
			w.write(2)
			w.corrupt(w.poll())
			w.poll()
			w.fullBackup() // 7
		}},
		{"a missing log backup", "[[2 2]]", func(w *backupModel) {
			w.write(2)
			w.must(os.Remove(w.poll()))
			w.poll()
			w.write(2)
			w.poll()
		}},
		{"a missing predecessor with the last write of a group", "[[2 2]]", func(w *backupModel) {
			w.previous = w.number
			w.write(2)
			w.must(os.Remove(w.poll()))
			w.write(1)
			w.poll()
		}},
		{"a missing predecessor before a full backup", "[[2 2] [4 6]]", func(w *backupModel) {
			w.previous = w.number
			w.write(2)
			w.must(os.Remove(w.poll()))
			w.fullBackup() // 5
			w.poll()
		}},
		{"a failed full backup between linked logs", "[[2 4]]", func(w *backupModel) {
			w.previous = w.number
			w.poll()
			w.number++
			w.poll()
		}},
		{"a restart that resumes from a full backup", "[[2 2] [5 6]]", func(w *backupModel) {
			w.write(2)
			w.write(2) // 4
			w.fullBackup()
			w.groups[2].backedUp = w.groups[2].stage.Index()
			w.poll()
		}},
	} {
		t.Run(test.name, func(t *testing.T) {
			w := newBackupModel(t)
			w.create(2)
			w.fullBackup() // 2
			test.events(w)
			w.checkRanges(test.want)
		})
	}
}

// For random histories, a restore plan contains exactly the writes before its target time. The plan does not change when files are
// added or expired files are pruned.
func TestRandomHistories(t *testing.T) {
	for seed := range uint64(12) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w, random := newBackupModel(t), rand.New(rand.NewPCG(seed, 0))
			randomGroup := func() uint64 { ids := w.existing(); return ids[random.IntN(len(ids))] }
			write := func() { w.write(randomGroup()) }
			events := []func(){write, write, write, write, func() { w.append(randomGroup()) }, func() { w.poll() }, func() { w.poll() },
				func() { w.poll() }, func() { w.poll(randomGroup()) }, w.pollLagging, func() { w.fullBackup(write) },
				func() { w.create(uint64(len(w.groups) + 1)) },
				func() {
					if id := randomGroup(); id != 1 {
						w.remove(id)
					}
				}}
			w.fullBackup()
			for range 30 {
				events[random.IntN(len(events))]()
			}
			w.poll()
			w.poll()
			w.checkRanges("")
			oldest, before := random.Int64N(w.now), map[int64]*timeline.Plan{}
			for moment := oldest; moment <= w.now; moment++ {
				before[moment] = w.plan(moment)
			}
			w.append(1)
			write()
			w.poll()
			w.fullBackup()
			w.must(timeline.Prune(backup.Local{}, w.dir, at(oldest)))
			for moment, p := range before {
				if after := w.plan(moment); p != nil && (after == nil || !bytes.Equal(after.Identity, p.Identity)) {
					t.Fatalf("time %d, retained from %d: plan changed from %+v to %+v", moment, oldest, p, after)
				}
			}
		})
	}
}

func TestPruneKeepsAnIntactBase(t *testing.T) {
	w := newBackupModel(t)
	var fullBackups []string
	for range 4 {
		fullBackups = append(fullBackups, w.fullBackup(func() { w.write(1) })) // started at 1, 4, 7 and 10
		w.poll()
	}
	w.must(timeline.Prune(backup.Local{}, w.dir, at(8))) // the third backup contains the write at time 8
	w.checkRanges("[[6 12]]")
	w.corrupt(fullBackups[2])
	w.must(timeline.Prune(backup.Local{}, w.dir, at(9)))
	w.checkRanges("[[6 12]]")
	w.must(timeline.Prune(backup.Local{}, w.dir, at(100)))
	if files, err := backup.ListAll(backup.Local{}, w.dir); err != nil || len(files) != 2 {
		t.Errorf("files = %v, %v, want the newest full backup and its log", files, err)
	}
}

func TestMemberWhoseClockIsAhead(t *testing.T) {
	w := newBackupModel(t)
	w.fullBackup()
	w.ahead = 3600
	for range 3 {
		w.write(1)
		w.poll()
		w.fullBackup()
	}
	for moment := int64(1); moment <= w.now; moment++ {
		if w.plan(moment) == nil {
			t.Errorf("no plan for time %d", moment)
		}
	}
}

func TestIdleCluster(t *testing.T) {
	w := newBackupModel(t)
	w.fullBackup()
	w.write(1)
	last := w.poll() // 3
	w.now = 9
	content, err := backup.Checked(backup.Header{Cluster: "test", Taken: at(w.now)}, w.number)
	w.must(errors.Join(err, os.WriteFile(filepath.Join(w.dir, backup.CheckedName), content, 0o600)))
	w.checkRanges("[[1 9]]")
	w.must(os.Remove(last)) // as if the directory was copied before this file was written
	w.checkRanges("[[1 1]]")
}

func TestPlanReportsClocksThatWereCorrectedLater(t *testing.T) {
	w := newBackupModel(t)
	w.fullBackup()
	target := w.now + 60
	w.now += 3600
	w.write(1)
	w.poll()
	w.fullBackup()
	if ahead := w.plan(target).Ahead; ahead != 0 {
		t.Errorf("before the correction, the log is %v ahead, want 0", ahead)
	}
	w.ahead = -3600
	w.write(1)
	w.poll()
	if ahead := w.plan(target).Ahead; ahead.Round(time.Minute) != time.Hour {
		t.Errorf("after the correction, the log is %v ahead, want an hour", ahead)
	}
}

// archive is a store in which the files with an upload time are archived.
type archive struct {
	backup.Local
	uploaded map[string]time.Time
}

func (a archive) Open(path string) (io.ReadCloser, error) {
	if at, ok := a.uploaded[path]; ok {
		return nil, &backup.ArchivedError{Path: path, Modified: at}
	}
	return a.Local.Open(path)
}

func TestArchivedFilesExpire(t *testing.T) {
	w, store := newBackupModel(t), archive{uploaded: map[string]time.Time{}}
	for range 4 {
		path := w.fullBackup()
		store.uploaded[path] = at(w.now)
	}
	w.fullBackup()
	if _, err := timeline.PlanFor(store, w.dir, at(3), false); !backup.IsArchived(err) {
		t.Errorf("PlanFor = %v, want an error about an archived file", err)
	}
	w.must(timeline.Prune(store, w.dir, at(3)))
	if files, err := backup.List(store, w.dir); err != nil || files[0].Number != 2 {
		t.Errorf("files = %v, %v, want those from number 2 on", files, err)
	}
}

func TestMissingLogOfAGroupThatBecameIdle(t *testing.T) {
	w := newBackupModel(t)
	w.create(2)
	w.fullBackup()
	w.write(2)
	path := w.poll()
	w.number++ // a failed full backup
	w.write(1)
	w.poll()
	content, err := backup.Checked(backup.Header{Cluster: "test", Taken: at(w.now), Base: 1, Logs: 2}, w.number)
	w.must(errors.Join(err, os.WriteFile(filepath.Join(w.dir, backup.CheckedName), content, 0o600)))
	_, err = timeline.PlanFor(backup.Local{}, w.dir, at(w.now), false)
	w.must(errors.Join(err, os.Remove(path)))
	if _, err := timeline.PlanFor(backup.Local{}, w.dir, at(w.now), false); !errors.Is(err, timeline.ErrNotCovered) {
		t.Errorf("PlanFor without the write to group 2 = %v, want ErrNotCovered", err)
	}
}

// A gap in the file numbers is either a missing log backup or a failed full backup. Only a missing log reduces the restorable ranges.
// The checked file counts only the logs after the latest full backup, and releases up to 0.5 wrote no count.
func TestFileNumberGapBeforeLatestFullBackup(t *testing.T) {
	missingLog := func(w *backupModel) {
		w.write(2)
		w.must(os.Remove(w.poll()))
	}
	failedFull := func(w *backupModel) { w.now, w.number = w.now+2, w.number+1 }
	for _, test := range []struct {
		name, want string
		gap        func(*backupModel)
		lastWrite  uint64 // the group that is written just before the latest full backup
	}{
		{"missing log of an idle group", "[[2 2] [4 9]]", missingLog, 1}, // the next snapshot covers the time since the write
		{"missing log of a group that is written again", "[[2 2] [8 9]]", missingLog, 2},
		{"failed full backup and an idle group", "[[2 9]]", failedFull, 1},
		{"failed full backup and a group that is written again", "[[2 9]]", failedFull, 2},
	} {
		t.Run(test.name, func(t *testing.T) {
			w := newBackupModel(t)
			w.create(2)
			w.fullBackup() // 2
			test.gap(w)
			w.write(1) // 5
			w.poll()
			w.write(test.lastWrite)
			w.fullBackup() // 8
			w.poll()
			w.checkRanges(test.want)
		})
	}
}
