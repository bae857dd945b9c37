//go:build linux && (amd64 || arm64)

package accidents_test

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/test/harness"
	"github.com/connectraft/connect/internal/test/porttest"
	"github.com/connectraft/connect/internal/test/proctest"
)

var samples = flag.Int("powerloss.samples", 0, "how many crash points of each kind TestPowerLoss checks; 0 skips it")

const settings = `[raft]
tick = "20ms"
[log]
segment = "64KiB"
[snapshot]
entries = 4
[limits]
command = "16KiB"
entry = "16KiB"
`

// scenario is a workload during which crash points are recorded, on a cluster with disk storage.
type scenario struct {
	name  string
	nodes int
	run   func(*cluster)
	// needsFsync lists the files for which ignoring fsyncs must make a recovery fail.
	needsFsync []string
}

var scenarios = []scenario{
	{"commit", 1, (*cluster).commitAndCompact, []string{"state/1/maps.db", "state/1/maps.db.tmp"}},
	{"switch", 1, (*cluster).switchToDisk, []string{"state/1"}},
	{"file", 3, (*cluster).installFile, []string{"state/received/1-0/maps.db", "state/received/1-0", "state/received"}},
	{"snapshot", 3, (*cluster).installSnapshot, nil},
}

// TestPowerLoss runs real processes on a model of the disk, and records its image before their fsyncs, renames and unlinks. All nodes then
// restart from each image: after a power failure, after a second one during that recovery, and after a start with read errors. They must
// have every acknowledged write, and must not need a repair, which would hide the loss of one node's data.
func TestPowerLoss(t *testing.T) {
	for _, s := range scenarios {
		t.Run(s.name, func(t *testing.T) {
			e := newExperiment(t, s.nodes)
			t.Parallel()
			points := e.record(s)
			for _, p := range points {
				if err := e.checkCrashes(p); err != nil {
					t.Fatalf("crash before %s, %v", p.name, err)
				}
			}
			t.Logf("%d crash points, %d verified recoveries", len(points), e.recoveries)
		})
	}
}

// TestPowerLossDetectsAMissingFsync validates the harness. The model ignores the fsyncs of one file, as if they were removed from the source.
func TestPowerLossDetectsAMissingFsync(t *testing.T) {
	for _, s := range scenarios {
		for _, file := range s.needsFsync {
			t.Run(s.name+"/"+file, func(t *testing.T) {
				e := newExperiment(t, s.nodes)
				e.ignoredFsync = file
				t.Parallel()
				for _, p := range e.record(s) {
					for _, image := range []*inode{p.image.durable(), p.image.torn()} {
						if _, err := e.recoverFrom(crashPoint{p.name, image, p.acknowledged}, ""); err != nil {
							t.Logf("detected by a crash before %.300v", err)
							return
						}
					}
				}
				t.Error("all recoveries succeeded, want at least one failure")
			})
		}
	}
}

// experiment holds the state that a scenario's run shares with the recoveries from its crash points.
type experiment struct {
	t                    *testing.T
	root, binary, config string
	ids                  []int
	members              []harness.Member
	ignoredFsync         string
	// rows mirrors the service's state, and sums[n] is its correct result after n writes.
	rows       map[int]int
	sums       [][3]int
	recoveries int
}

func newExperiment(t *testing.T, nodes int) *experiment {
	if *samples == 0 {
		t.Skip("needs -powerloss.samples: see scripts/prove.sh")
	}
	e := &experiment{t: t, root: must(filepath.EvalSymlinks(t.TempDir())), binary: proctest.Build(t, "./testdata/rows"),
		rows: map[int]int{}, sums: make([][3]int, 1)}
	for id := 1; id <= nodes; id++ {
		a := porttest.Addresses(t, 4)
		e.ids, e.members = append(e.ids, id), append(e.members, harness.Member{ID: uint64(id), Peer: a[0], Client: a[1], Admin: a[2], HTTP: a[3]})
	}
	e.config = filepath.Join(e.root, "cluster.toml")
	check(harness.WriteConfig(e.config, "powerloss", e.members, settings))
	return e
}

// record runs a scenario, and returns its crash points.
func (e *experiment) record(s scenario) []crashPoint {
	c := e.newCluster(crashPoint{image: &inode{isDir: true}})
	defer c.close()
	s.run(c)
	// Always add a crash point at the end. Until the last compaction is durable, log replay can hide a lost state file, and all
	// random samples may be earlier than that.
	c.write(change{End: 1, Step: 1})
	c.locked(func() { c.sample("the end") })
	return c.shuffledPoints()
}

func (c *cluster) shuffledPoints() (points []crashPoint) {
	c.locked(func() { points = slices.Concat(slices.Collect(maps.Values(c.points))...) })
	rand.Shuffle(len(points), func(i, j int) { points[i], points[j] = points[j], points[i] })
	return points
}

// checkCrashes recovers from each kind of crash at p. One of these recoveries is also interrupted, and repeated with read errors.
func (e *experiment) checkCrashes(p crashPoint) error {
	crashes := []crashPoint{
		{"power failure", p.image.durable(), p.acknowledged},
		{"torn writes", p.image.torn(), p.acknowledged},
		{"kill -9", p.image, p.acknowledged},
	}
	rand.Shuffle(len(crashes), func(i, j int) { crashes[i], crashes[j] = crashes[j], crashes[i] })
	first := crashes[0]
	c, err := e.recoverFrom(first, "recovery")
	if err != nil {
		return err
	}
	second := c.shuffledPoints()[0]
	crashes[0] = crashPoint{first.name + ", then a power failure before " + second.name, second.image.durable(), p.acknowledged}
	crashes = append(crashes, e.startWithReadErrors(first, unreadable[rand.N(len(unreadable))]))
	for _, crash := range crashes {
		if _, err := e.recoverFrom(crash, ""); err != nil {
			return err
		}
	}
	return nil
}

// unreadable lists the targets of read errors. The state file is listed twice, to be chosen more often.
var unreadable = []string{"state/1/maps.db", "state/1/maps.db", "state/1", "state/received", "wal/#.wal", "snap/#-#-#.snap"}

// startWithReadErrors runs the victim alone until its start has succeeded or failed, and then kills it and returns the disk image.
func (e *experiment) startWithReadErrors(p crashPoint, file string) crashPoint {
	c := e.newCluster(p)
	defer c.close()
	c.unreadable = file
	c.start(c.victim())
	c.await(c.victim(), func() bool { return strings.Contains(c.log(c.victim()), "serving") })
	c.kill(c.victim())
	return crashPoint{p.name + ", then read errors in " + file, c.disk.image(), p.acknowledged}
}

// repairs matches the log messages of a node that has lost data. A state without a commit may be corrupt, and is rebuilt locally.
var repairs = regexp.MustCompile(`.*(no usable snapshot|lost its|log is corrupted|retir|rebuilding it from a peer|diverg|panic).*`)

// recoverFrom starts all nodes on an image, and verifies their states. It returns the closed cluster.
func (e *experiment) recoverFrom(p crashPoint, phase string) (*cluster, error) {
	e.recoveries++
	c := e.newCluster(p)
	defer c.close()
	c.setPhase(phase)
	c.start(c.ids...)
	for _, id := range c.ids {
		var sum [3]int
		if err := c.call(id, "sum", struct{}{}, &sum); err != nil {
			return nil, fmt.Errorf("%s: %w", p.name, err)
		}
		if !slices.Contains(e.sums[p.acknowledged:], sum) {
			return nil, fmt.Errorf("%s: node %d has the state %v, want %v or a later one", p.name, id, sum, e.sums[p.acknowledged])
		}
		if line := repairs.FindString(c.log(id)); line != "" {
			return nil, fmt.Errorf("%s: node %d needed a repair: %s\n%s", p.name, id, line, c.log(id))
		}
	}
	return c, nil
}

// change is the argument of the service's write.
type change struct {
	First  int  `json:"first"`
	End    int  `json:"end"`
	Step   int  `json:"step"`
	Delete bool `json:"delete"`
}

func (c *cluster) write(w change) {
	number, total := len(c.sums), 0
	for key := w.First; key < w.End; key += w.Step {
		if c.rows[key] += number; w.Delete {
			delete(c.rows, key)
		}
	}
	for key, value := range c.rows {
		total += (key + 1) * value
	}
	c.sums = append(c.sums, [3]int{number, len(c.rows), total})
	if err := c.call(1, "write", w, new(int)); err != nil {
		c.t.Fatal(err)
	}
	c.locked(func() { c.acknowledged = number })
}

// compactLogs writes until the log of a node no longer has any of its present entries.
func (c *cluster) compactLogs(ids ...int) {
	for _, id := range ids {
		status := func() admin.Status {
			var s admin.Status
			if err := (harness.AdminClient{Address: c.members[id-1].Admin}).GetJSON(c.t.Context(), "/v1/status", &s); err != nil {
				c.t.Fatal(err)
			}
			return s
		}
		if err := c.call(id, "sum", struct{}{}, new([3]int)); err != nil {
			c.t.Fatal(err)
		}
		last := status().Groups[0].LastIndex
		c.writeUntil("the log is compacted", func() bool { return status().Groups[0].FirstIndex > last+1 })
	}
}

func (c *cluster) writeUntil(what string, condition func() bool) {
	isReached := c.await(1, func() bool {
		c.write(change{First: rand.N(50), End: 100, Step: 40})
		return condition()
	})
	if !isReached {
		c.t.Fatalf("condition not met: %s\n%s", what, harness.Tail(c.logFile(c.victim()), 20))
	}
}

func (c *cluster) writeUntilLogged(text string) {
	c.writeUntil(text, func() bool { return strings.Contains(c.log(c.victim()), text) })
}

func (c *cluster) commitAndCompact() {
	const keys = 4500 // enough for a compaction
	c.setPhase("bootstrap")
	c.start(1)
	c.write(change{End: keys, Step: 1})
	c.setPhase("commit")
	c.compactLogs(1)

	c.locked(func() { c.phase, c.freeBytes = "journal", 16<<20 })
	c.write(change{End: keys, Step: 3, Delete: true})
	c.compactLogs(1)
	if !c.hadJournal.Load() {
		c.t.Fatal("no commit has used a journal")
	}

	c.locked(func() { c.phase, c.freeBytes = "compaction", 0 })
	c.write(change{First: 100, End: keys, Step: 1, Delete: true})
	c.writeUntilLogged("state file compacted")
	c.compactLogs(1)
}

func (c *cluster) switchToDisk() {
	c.storage = "memory"
	c.start(1)
	c.compactLogs(1)
	c.kill(1)
	c.storage = "disk"
	c.setPhase("switch")
	c.start(1)
	c.compactLogs(1)
}

func (c *cluster) installFile() { c.install("disk", "state_file=true") }

// installSnapshot makes the victim install a snapshot from nodes with memory storage. It also covers their switch to disk storage,
// which all recoveries use.
func (c *cluster) installSnapshot() { c.install("memory", "state_file=false") }

// install restarts the victim after the other nodes have compacted the entries that it lacks.
func (c *cluster) install(othersStorage, installed string) {
	c.storage = othersStorage
	c.start(1, 2)
	c.storage = "disk"
	c.start(3)
	c.compactLogs(3)
	c.kill(3)
	c.compactLogs(1, 2)
	c.setPhase("install")
	c.start(3)
	c.writeUntilLogged(installed)
	c.setPhase("installed")
	c.compactLogs(3)
}
