package node_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/wal"
)

// smallSegments makes the log of segments that a few commands fill.
func smallSegments(o *node.Options) {
	o.SegmentBytes, o.EntryBytes, o.CommandBytes = 64<<10, 16<<10, 16<<10
}

// fillSegments has every node write several small segments, and changes no total.
func (c *testCluster) fillSegments() {
	c.t.Helper()
	g := c.groups[c.leader()]
	for range 40 {
		if _, err := g.Propose(background(c.t), make([]byte, 8<<10)); err != nil {
			c.t.Fatal(err)
		}
	}
}

// segments returns the files of a node's log, oldest first.
func (c *testCluster) segments(id uint64) []string {
	c.t.Helper()
	return segmentsIn(c.t, c.nodeOptions(id).Dir)
}

func segmentsIn(t *testing.T, dir string) []string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, "wal", "*.wal"))
	if err != nil {
		t.Fatal(err)
	}
	slices.Sort(files)
	return files
}

// loseEndOfLog takes all files but the first from the log of a node that is down: those with its
// last frames, and the one prepared.
func (c *testCluster) loseEndOfLog(id uint64) {
	c.t.Helper()
	files := c.segments(id)
	if len(files) < 4 {
		c.t.Fatalf("the log of node %d has no end to lose: %v", id, files)
	}
	for _, file := range files[1:] {
		if err := os.Remove(file); err != nil {
			c.t.Fatal(err)
		}
	}
}

// flip inverts one bit in the place where some text stands in the log of a node that is down.
func (c *testCluster) flip(id uint64, text string) {
	c.t.Helper()
	flipText(c.t, c.segments(id), text)
}

// flipText inverts one bit in the first of these files that has some text, where that stands. The files may be
// in use.
func flipText(t *testing.T, files []string, text string) {
	t.Helper()
	for _, file := range files {
		b, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		at := bytes.Index(b, []byte(text))
		if at < 0 {
			continue
		}
		f, err := os.OpenFile(file, os.O_WRONLY, 0)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		if _, err := f.WriteAt([]byte{b[at] ^ 1}, int64(at)); err != nil {
			t.Fatal(err)
		}
		return
	}
	t.Fatalf("%q is in none of %v", text, files)
}

// A group whose log begins after a snapshot says what is missing when the snapshots are gone.
func TestMissingSnapshotsAreTold(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 1, func(o *node.Options) { o.SnapshotEntries = 5 })
		c.ready()
		c.within("the log begins behind a snapshot", func() bool {
			c.add(1, 1)
			return c.groups[1].Status().FirstIndex > 2
		})
		c.stop(1)
		if err := os.RemoveAll(filepath.Join(c.dir, "1", "snap")); err != nil {
			t.Fatal(err)
		}
		n := c.open(1)
		_, err := n.StartGroup(1, &sum{})
		const want = "no usable snapshot covers the entries before it: no snapshot found"
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("started with %v, want an error with %q", err, want)
		}
	})
}

// A single node has no other one to repair its log from. It says what is damaged, and where its operator reads on.
func TestSingleNodeNamesTheManualForADamagedLog(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 1, smallSegments)
		c.ready()
		if _, err := c.groups[1].Propose(background(t), []byte("needle")); err != nil {
			t.Fatal(err)
		}
		c.fillSegments()
		c.stop(1)
		c.flip(1, "needle")
		n, err := open(c.nodeOptions(1))
		if err == nil {
			n.Close()
			t.Fatal("a single node opens a damaged log")
		}
		const section, manual = "What to do about damage", "docs/incidents.md"
		if damage, ok := errors.AsType[*wal.CorruptionError](err); !ok || damage.Group != 1 || damage.FirstIndex == 0 {
			t.Errorf("%v, want the group and the entries", err)
		}
		if want := fmt.Sprintf("%q in %s", section, manual); !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want also %s", err, want)
		}
		text, err := os.ReadFile(filepath.Join("..", manual))
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(string(text), "\n## "+section+"\n") {
			t.Errorf("%s has no section %q", manual, section)
		}
	})
}

// A peer answers twice about the first of two holes. The second answer comes when the next one is asked
// for, and says nothing about that: the peer is asked again.
func TestLateAnswerAboutAnotherHole(t *testing.T) {
	virtual(t, func(t *testing.T) {
		n, g, p := underFakeLeader(t)
		entries := map[uint64][]byte{} // as the peer tells them: term, type, length, bytes
		for index, prior := uint64(2), uint64(1); index < 10; index, prior = index+1, 2 {
			m := appendOf(index, prior, fmt.Sprintf("needle %d", index))
			data := m.GetEntries()[0].GetData()
			b := binary.AppendUvarint([]byte{2, byte(pb.EntryNormal)}, uint64(len(data)))
			entries[index] = append(b, data...)
			p.SendRaft(1, 1, []*pb.Message{m})
			eventually(t, "the entry is applied", func() bool { return g.Status().Applied == index })
		}
		if err := n.Close(); err != nil {
			t.Fatal(err)
		}
		files := segmentsIn(t, p.options.Dir)
		flipText(t, files, "needle 3")
		flipText(t, files, "needle 6")

		p.options.PeerListener = nil
		n = openNode(t, p.options)
		s := n.Subscribe(100)
		defer s.Close()
		if _, err := n.StartGroup(1, &scripted{}); err != nil {
			t.Fatal(err)
		}
		asked := func(hole uint64) {
			for {
				if f := p.next(t); f.kind == 3 && binary.LittleEndian.Uint64(f.payload) == hole {
					return
				}
			}
		}
		answer := func(hole uint64) { // and the first entry after it: first index, count, entries
			b := append(binary.LittleEndian.AppendUint64(nil, hole), 2)
			if err := p.Send(1, 1, 4, slices.Concat(b, entries[hole], entries[hole+1])); err != nil {
				t.Fatal(err)
			}
		}
		eventually(t, "the peer reaches the node again", func() bool { return len(p.Peers()) == 1 })
		asked(3)
		answer(3)
		asked(6)
		answer(3)
		asked(6)
		answer(6)
		_, between := await(t, s, node.GroupStarted)
		if slices.ContainsFunc(between, func(e node.Event) bool { return e.Kind == node.GroupFenced }) {
			t.Errorf("the group has given up its log: %v", between)
		}
	})
}

// The only voter of a group has lost an entry that its newest snapshot covers. It goes on.
func TestSnapshotCoversDamage(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 1, func(o *node.Options) { o.SnapshotEntries = 20 })
		c.ready()
		text := map[uint64]string{} // by index
		var want uint64
		add := func() {
			n := uint64(len(text))
			needle := fmt.Sprintf("needle %d.", n)
			r, err := c.groups[1].Propose(background(t), append(number(n), needle...))
			if err != nil {
				t.Fatal(err)
			}
			text[r.Index], want = needle, want+n
		}
		for c.groups[1].Status().FirstIndex < 20 {
			add()
		}
		newest := c.groups[1].Status().SnapshotIndex
		for c.groups[1].Status().LastIndex < newest+5 {
			add()
		}
		c.stop(1)
		c.flip(1, text[newest-5])

		n := c.open(1)
		events := n.Subscribe(100)
		g, err := n.StartGroup(1, &sum{})
		if err != nil {
			t.Fatal(err)
		}
		c.within("the group serves", func() bool { return g.Ready() == nil })
		r, err := g.Read(background(t), nil, node.Linearizable)
		if err != nil || total(r.Answer) != want {
			t.Errorf("the total is %d (%v), want %d", total(r.Answer), err, want)
		}
		damage, _ := await(t, events, node.CorruptionDetected) // so that an operator hears of the disk
		if damage.Group != 1 || damage.Index == 0 || damage.Index > newest || !strings.Contains(damage.Detail, ".wal at offset") {
			t.Errorf("%+v, want the place of the damage", damage)
		}
	})
}

// A group has grown from one voter, whose newest snapshot is from when the others were learners. When that
// node loses an entry the others, which vote now, have it.
func TestGrownFromOneVoterAsksTheOthers(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		c.ready()
		c.add(1, 1)
		c.change(1, node.Change{Add: []node.Member{c.join(2), c.join(3)}})
		c.ready()
		for _, needle := range []string{"needle a", "needle b", "needle c"} {
			if _, err := c.groups[1].Propose(background(t), append(number(1), needle...)); err != nil {
				t.Fatal(err)
			}
		}
		c.agree()
		c.stop(1)
		c.flip(1, "needle b")
		c.start(1)
		c.ready()
		if got := c.agree(); got != 4 {
			t.Errorf("total %d, want 4", got)
		}
	})
}

// An entry of an idle group rots while the node runs. It does not keep the log of the other groups.
func TestRottenEntryPinsNoLog(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 1, func(o *node.Options) {
			smallSegments(o)
			o.SnapshotEntries = 20
		})
		c.ready()
		idle, err := c.nodes[1].StartGroup(2, &scripted{})
		if err != nil {
			t.Fatal(err)
		}
		c.within("the idle group serves", func() bool { return idle.Ready() == nil })
		if _, err := idle.Propose(background(t), []byte("needle")); err != nil {
			t.Fatal(err)
		}
		flipText(t, c.segments(1), "needle") // at once, as its segment goes when others have taken its place
		for range 11 {
			c.fillSegments()
		}
		c.within("the log lets go of its segments", func() bool {
			c.grow(1)
			return len(c.segments(1)) < 20
		})
		if _, err := idle.Propose(background(t), nil); err != nil {
			t.Error(err)
		}
	})
}

// A log that is gone is not replaced by a new one beside the snapshots of the old one: these would come
// back in place of what the new one has, as soon as it is as long.
func TestMissingLogIsTold(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 1, func(o *node.Options) { o.SnapshotEntries = 5 })
		c.ready()
		c.within("there is a snapshot", func() bool {
			c.add(1, 1)
			return c.groups[1].Status().SnapshotIndex > 0
		})
		c.stop(1)
		dir := c.nodeOptions(1).Dir
		if err := os.Rename(filepath.Join(dir, "wal"), filepath.Join(dir, "away")); err != nil {
			t.Fatal(err)
		}
		for range 2 { // the first attempt leaves nothing that the second one takes for a log
			n, err := open(c.nodeOptions(1))
			if !errors.Is(err, wal.ErrMissing) {
				t.Errorf("opened with %v, want ErrMissing", err)
			}
			if err == nil {
				n.Close()
			}
		}
		if err := os.RemoveAll(filepath.Join(dir, "wal")); err != nil {
			t.Fatal(err)
		}
		if err := os.Rename(filepath.Join(dir, "away"), filepath.Join(dir, "wal")); err != nil {
			t.Fatal(err)
		}
		c.start(1)
		c.ready()
	})
}

// Two members have holes at different places, and no third one runs. Each gets from the other what it lacks.
func TestTwoDamagedMembersMendEachOther(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 2, smallSegments)
		c.ready()
		for _, s := range []string{"needle-one", "between", "needle-two"} {
			if _, err := c.groups[c.leader()].Propose(background(t), append(number(1), s...)); err != nil {
				t.Fatal(err)
			}
		}
		c.fillSegments()
		c.agree()
		c.stop(1)
		c.stop(2)
		c.flip(1, "needle-one")
		c.flip(2, "needle-two")
		c.start(2)
		c.start(1)
		c.ready()
		if got := c.agree(); got != 3 {
			t.Errorf("total %d, want 3", got)
		}
	})
}
