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

	"github.com/connectraft/connect/internal/operate/backup"
	"github.com/connectraft/connect/internal/operate/timeline"
	"github.com/connectraft/connect/internal/raft/apply"
	"github.com/connectraft/connect/internal/raft/replica"
	"github.com/connectraft/connect/statemachine"
)

type nothing struct{}

func (nothing) Apply(statemachine.Meta, []byte) ([]byte, error) { return nil, nil }
func (nothing) Query([]byte) ([]byte, error)                    { return nil, nil }
func (nothing) Snapshot(io.Writer) error                        { return nil }
func (nothing) Restore(io.Reader) error                         { return nil }

// world is a cluster, and a directory that follows it. Every event takes a second.
type world struct {
	*testing.T
	dir    string
	now    int64 // seconds
	groups map[uint64]*group
	only   bool // the follower asks for some groups only
	number uint64
	ahead  int64 // the clock of the member that is asked

	previous uint64 // the last log backup; 0 writes files like release 0.6
}

type group struct {
	stage            *apply.State
	entries          [][]byte // from index 2 on
	times            []int64  // of the entries; 0 = it has none
	created, removed int64
	have             uint64 // the index up to which it is followed; 0 = it is not
}

func at(seconds int64) time.Time { return time.Unix(1_800_000_000+seconds, 0) }

func newWorld(t *testing.T) *world {
	w := &world{T: t, dir: t.TempDir(), groups: map[uint64]*group{}}
	w.begin(1)
	return w
}

func (w *world) must(err error) {
	w.Helper()
	if err != nil {
		w.Fatal(err)
	}
}

func (w *world) begin(id uint64) {
	w.groups[id] = &group{stage: apply.New(nothing{}), created: w.now}
	w.groups[id].stage.Init(apply.Position{Index: 1, Term: 1, Members: &pb.ConfState{Voters: []uint64{1}}}, nil)
}

// append adds an entry with a command, or one without a time if there is none.
func (w *world) append(id uint64, commands ...replica.Command) {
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

func (w *world) write(id uint64) { w.append(id, replica.Command{Data: []byte("write")}) }

func (w *world) create(id uint64) {
	w.append(1, replica.Command{System: true, Data: apply.CreateGroup(id, 1, nil)})
	w.begin(id)
}

func (w *world) remove(id uint64) {
	w.append(1, replica.Command{System: true, Data: apply.RemoveGroup(id)})
	w.groups[id].removed = w.now
}

// existing returns the groups in the order in which a member sends them.
func (w *world) existing() []uint64 {
	ids := slices.DeleteFunc(slices.Sorted(maps.Keys(w.groups)), func(id uint64) bool { return w.groups[id].removed != 0 })
	slices.Reverse(ids)
	return ids
}

// file begins the next file, and returns the function that ends it.
func (w *world) file(isWhole, lags bool) (*backup.Writer, func() string) {
	w.now++
	w.number++
	path, content := filepath.Join(w.dir, backup.FileName(w.number, isWhole)), &bytes.Buffer{}
	h := backup.Header{Cluster: "test", Taken: at(w.now + w.ahead), Lagging: lags, Partial: w.only}
	if !isWhole && w.previous != 0 {
		h.Previous, w.previous = w.previous, w.number
	}
	b, err := backup.NewWriter(content, h)
	w.must(err)
	return b, func() string {
		w.must(errors.Join(b.Close(), os.WriteFile(path, content.Bytes(), 0o600)))
		return path
	}
}

func (w *world) sendState(b *backup.Writer, id uint64) {
	g := w.groups[id]
	p := g.stage.Position()
	w.must(errors.Join(b.Begin(backup.Group{ID: id, Position: backup.Position{Index: p.Index, Term: 1}, Clock: p.Clock}), g.stage.Snapshot(b)))
	if g.have == 0 {
		g.have = p.Index
	}
}

// whole takes a whole backup. Before each group it calls the functions.
func (w *world) whole(meanwhile ...func()) string {
	b, end := w.file(true, false)
	for _, id := range w.existing() {
		for _, f := range meanwhile {
			f()
		}
		w.sendState(b, id)
	}
	return end()
}

// poll adds the log since the last time, except that of the lost groups.
func (w *world) poll(lost ...uint64) string {
	b, end := w.file(false, false)
	for _, id := range w.existing() {
		switch g := w.groups[id]; {
		case g.have == 0:
			w.sendState(b, id)
		case slices.Contains(lost, id):
			w.must(b.Begin(backup.Group{ID: id}))
			g.have = 0
		case g.have < g.stage.Index():
			w.must(b.Begin(backup.Group{ID: id, After: backup.Position{Index: g.have, Term: 1},
				Position: backup.Position{Index: g.stage.Index(), Term: 1}}))
			for _, data := range g.entries[g.have-1:] {
				w.must(b.Entry(1, data))
			}
			g.have = g.stage.Index()
		}
	}
	return end()
}

// pollLagging asks a member that has none of the new entries.
func (w *world) pollLagging() {
	_, end := w.file(false, true)
	end()
}

func (w *world) damage(path string) { w.must(os.Truncate(path, 60)) }

// plan returns the plan for a moment, nil if there is none. It fails unless the plan has exactly the groups and the writes
// of that moment.
func (w *world) plan(moment int64) *timeline.Plan {
	w.Helper()
	p, err := timeline.PlanFor(backup.Local{}, w.dir, at(moment), false)
	if errors.Is(err, timeline.ErrNotCovered) {
		return nil
	}
	w.must(err)
	for id, g := range w.groups {
		cut, has := p.Cuts[id]
		if exists := g.created < moment && (g.removed == 0 || moment <= g.removed); has != exists {
			w.Fatalf("moment %d: group %d is in the plan: %v, want %v", moment, id, has, exists)
		}
		for i, clock := range g.times {
			if index := uint64(i + 2); has && clock != 0 && (clock < moment) != (index <= cut.Last.Index) {
				w.Fatalf("moment %d: group %d is cut at %d, and entry %d is of %d", moment, id, cut.Last.Index, index, clock)
			}
		}
	}
	return p
}

// keeps wants Scan to report these ranges, and PlanFor to accept exactly the moments in them.
func (w *world) keeps(want string) {
	w.Helper()
	kept, err := timeline.Scan(backup.Local{}, w.dir)
	w.must(err)
	var ranges [][2]int64
	for _, r := range kept.Ranges {
		ranges = append(ranges, [2]int64{r.From.Add(time.Second-1).Unix() - at(0).Unix(), r.To.Unix() - at(0).Unix()})
	}
	if got := fmt.Sprint(ranges); want != "" && got != want {
		w.Fatalf("the ranges are %s, want %s", got, want)
	}
	for moment := range w.now + 2 {
		isListed := slices.ContainsFunc(ranges, func(r [2]int64) bool { return r[0] <= moment && moment <= r[1] })
		if isPlanned := w.plan(moment) != nil; isPlanned != isListed {
			w.Fatalf("moment %d has a plan: %v, and the ranges are %v", moment, isPlanned, ranges)
		}
	}
}

// The comments give the time after each step.
func TestRanges(t *testing.T) {
	for _, test := range []struct {
		name, want string
		events     func(w *world)
	}{
		{"writes during a whole backup", "[[2 8]]", func(w *world) {
			w.write(1)
			w.poll()                       // 4
			w.whole(func() { w.write(2) }) // 7
			w.poll()
		}},
		{"a lost log", "[[2 3] [5 6]]", func(w *world) {
			w.poll()   // 3
			w.write(2) // 4
			w.poll(2)
			w.poll()
		}},
		{"a group that is written before its state is fetched", "[[2 3] [5 5]]", func(w *world) {
			w.create(3) // 3
			w.write(3)
			w.poll()
		}},
		{"the last writes of a removed group", "[[2 3] [6 6]]", func(w *world) {
			w.poll() // 3
			w.write(2)
			w.remove(2) // 5
			w.poll()
		}},
		{"a member that lags", "[[2 2]]", func(w *world) {
			w.write(2)
			w.pollLagging()
		}},
		{"a request for other groups", "[[2 2]]", func(w *world) {
			w.only = true
			w.poll()
		}},
		{"a damaged whole backup", "[[2 6]]", func(w *world) {
			w.write(2)
			w.damage(w.whole())
			w.write(2)
			w.poll()
		}},
		{"a damaged part of the log", "[[2 3] [5 7]]", func(w *world) {
			w.poll() // 3
			w.write(2)
			w.damage(w.poll())
			w.poll()
			w.whole() // 7
		}},
		{"a missing part of the log", "[[2 2]]", func(w *world) {
			w.write(2)
			w.must(os.Remove(w.poll()))
			w.poll()
			w.write(2)
			w.poll()
		}},
		{"a missing predecessor with the last write of a group", "[[2 2]]", func(w *world) {
			w.previous = w.number
			w.write(2)
			w.must(os.Remove(w.poll()))
			w.write(1)
			w.poll()
		}},
		{"a missing predecessor before a full backup", "[[2 2] [4 6]]", func(w *world) {
			w.previous = w.number
			w.write(2)
			w.must(os.Remove(w.poll()))
			w.whole() // 5
			w.poll()
		}},
		{"a failed full backup between linked logs", "[[2 4]]", func(w *world) {
			w.previous = w.number
			w.poll()
			w.number++
			w.poll()
		}},
		{"a restart that goes on from a whole backup", "[[2 2] [5 6]]", func(w *world) {
			w.write(2)
			w.write(2) // 4
			w.whole()
			w.groups[2].have = w.groups[2].stage.Index()
			w.poll()
		}},
	} {
		t.Run(test.name, func(t *testing.T) {
			w := newWorld(t)
			w.create(2)
			w.whole() // 2
			test.events(w)
			w.keeps(test.want)
		})
	}
}

// Whatever happens, a plan is exact, and it stays the same when the directory grows or its expired files go.
func TestRandomHistories(t *testing.T) {
	for seed := range uint64(12) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w, random := newWorld(t), rand.New(rand.NewPCG(seed, 0))
			some := func() uint64 { ids := w.existing(); return ids[random.IntN(len(ids))] }
			write := func() { w.write(some()) }
			events := []func(){write, write, write, write, func() { w.append(some()) }, func() { w.poll() }, func() { w.poll() },
				func() { w.poll() }, func() { w.poll(some()) }, w.pollLagging, func() { w.whole(write) },
				func() { w.create(uint64(len(w.groups) + 1)) },
				func() {
					if id := some(); id != 1 {
						w.remove(id)
					}
				}}
			w.whole()
			for range 30 {
				events[random.IntN(len(events))]()
			}
			w.poll()
			w.poll()
			w.keeps("")
			oldest, before := random.Int64N(w.now), map[int64]*timeline.Plan{}
			for moment := oldest; moment <= w.now; moment++ {
				before[moment] = w.plan(moment)
			}
			w.append(1)
			write()
			w.poll()
			w.whole()
			w.must(timeline.Prune(backup.Local{}, w.dir, at(oldest)))
			for moment, p := range before {
				if after := w.plan(moment); p != nil && (after == nil || !bytes.Equal(after.Identity, p.Identity)) {
					t.Fatalf("moment %d, kept from %d on: the plan was %+v, and is %+v", moment, oldest, p, after)
				}
			}
		})
	}
}

func TestPruneKeepsAnIntactBase(t *testing.T) {
	w := newWorld(t)
	var wholes []string
	for range 4 {
		wholes = append(wholes, w.whole(func() { w.write(1) })) // begun at 1, 4, 7 and 10
		w.poll()
	}
	w.must(timeline.Prune(backup.Local{}, w.dir, at(8))) // the third one has the write of 8
	w.keeps("[[6 12]]")
	w.damage(wholes[2])
	w.must(timeline.Prune(backup.Local{}, w.dir, at(9)))
	w.keeps("[[6 12]]")
	w.must(timeline.Prune(backup.Local{}, w.dir, at(100)))
	if files, err := backup.ListAll(backup.Local{}, w.dir); err != nil || len(files) != 2 {
		t.Errorf("want the newest whole backup and its log: %v, %v", files, err)
	}
}

func TestMemberWhoseClockIsAhead(t *testing.T) {
	w := newWorld(t)
	w.whole()
	w.ahead = 3600
	for range 3 {
		w.write(1)
		w.poll()
		w.whole()
	}
	for moment := int64(1); moment <= w.now; moment++ {
		if w.plan(moment) == nil {
			t.Errorf("moment %d has no plan", moment)
		}
	}
}

func TestIdleCluster(t *testing.T) {
	w := newWorld(t)
	w.whole()
	w.write(1)
	last := w.poll() // 3
	w.now = 9
	content, err := backup.Checked(backup.Header{Cluster: "test", Taken: at(w.now)}, w.number)
	w.must(errors.Join(err, os.WriteFile(filepath.Join(w.dir, backup.CheckedName), content, 0o600)))
	w.keeps("[[1 9]]")
	w.must(os.Remove(last)) // as in a copy that was begun earlier
	w.keeps("[[1 1]]")
}

func TestPlanReportsClocksThatWereCorrectedLater(t *testing.T) {
	w := newWorld(t)
	w.whole()
	target := w.now + 60
	w.now += 3600
	w.write(1)
	w.poll()
	w.whole()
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
	w, store := newWorld(t), archive{uploaded: map[string]time.Time{}}
	for range 4 {
		path := w.whole()
		store.uploaded[path] = at(w.now)
	}
	w.whole()
	if _, err := timeline.PlanFor(store, w.dir, at(3), false); !backup.IsArchived(err) {
		t.Errorf("a plan that needs an archived file: %v", err)
	}
	w.must(timeline.Prune(store, w.dir, at(3)))
	if files, err := backup.List(store, w.dir); err != nil || files[0].Number != 2 {
		t.Errorf("want the files from number 2: %v, %v", files, err)
	}
}

func TestMissingLogOfAGroupThatBecameIdle(t *testing.T) {
	w := newWorld(t)
	w.create(2)
	w.whole()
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
		t.Errorf("a plan without the write to group 2: %v", err)
	}
}

// The checked file counts only the logs after the latest full backup, and releases up to 0.5 wrote no count.
func TestUnusedNumberBeforeTheLatestFullBackup(t *testing.T) {
	missingLog := func(w *world) {
		w.write(2)
		w.must(os.Remove(w.poll()))
	}
	failedFull := func(w *world) { w.now, w.number = w.now+2, w.number+1 }
	for _, test := range []struct {
		name, want string
		gap        func(*world)
		lastWrite  uint64 // the group that is written just before the latest full backup
	}{
		{"missing log of an idle group", "[[2 2] [4 9]]", missingLog, 1}, // the next snapshot covers the time since the write
		{"missing log of a group that is written again", "[[2 2] [8 9]]", missingLog, 2},
		{"failed full backup and an idle group", "[[2 9]]", failedFull, 1},
		{"failed full backup and a group that is written again", "[[2 9]]", failedFull, 2},
	} {
		t.Run(test.name, func(t *testing.T) {
			w := newWorld(t)
			w.create(2)
			w.whole() // 2
			test.gap(w)
			w.write(1) // 5
			w.poll()
			w.write(test.lastWrite)
			w.whole() // 8
			w.poll()
			w.keeps(test.want)
		})
	}
}
