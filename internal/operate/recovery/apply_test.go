package recovery_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/connectraft/connect/internal/engine/identity/clusterid"
	"github.com/connectraft/connect/internal/engine/identity/generation"
	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/internal/engine/raft/apply"
	"github.com/connectraft/connect/internal/engine/raft/replica"
	"github.com/connectraft/connect/internal/operate/recovery"
	"github.com/connectraft/connect/internal/state/adapter"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/internal/system/vfs"
	"github.com/connectraft/connect/internal/test/porttest"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/snap"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/wal"
)

// tape is a state machine that records all commands.
type tape struct{ all []byte }

func (m *tape) Apply(_ statemachine.Meta, command []byte) ([]byte, error) {
	m.all = append(m.all, command...)
	return nil, nil
}
func (m *tape) Query([]byte) ([]byte, error) { return bytes.Clone(m.all), nil }
func (m *tape) Snapshot(w io.Writer) error {
	_, err := w.Write(m.all)
	return err
}
func (m *tape) Restore(r io.Reader) (err error) {
	m.all, err = io.ReadAll(r)
	return err
}

// disk is a member's data directory, which the test writes directly.
type disk struct {
	t      *testing.T
	dir    string
	id     uint64
	groups map[uint64]*history
}

// history describes a group's log. Entries start at index 2, and each holds a command by default.
type history struct {
	terms       []uint64 // terms of the entries, starting at index 2
	other       map[uint64]*pb.Entry
	commit      uint64
	voters      []uint64
	snap        uint64 // index of the snapshot that precedes the log, or 0
	keepsPrefix bool   // the log also keeps the entries before the snapshot
}

func command(group, term, index uint64) string { return fmt.Sprintf("%d.%d.%d ", group, term, index) }

func encodeEntry(text string, at int64) []byte {
	b := binary.LittleEndian.AppendUint64([]byte{2}, uint64(at))
	return replica.AppendCommand(binary.LittleEndian.AppendUint32(b, 1), replica.Command{Data: []byte(text)})
}

func (d *disk) write() *disk {
	d.t.Helper()
	log, err := wal.Open(wal.Options{FS: vfs.OS{}, Dir: filepath.Join(d.dir, "wal"), SegmentBytes: 64 << 10,
		Identity: wal.Identity{ClusterID: "test", NodeID: d.id}})
	d.must(err)
	store, err := snap.Open(filepath.Join(d.dir, "snap"), snap.Options{})
	d.must(err)
	for group, h := range d.groups {
		members := &pb.ConfState{Voters: h.voters}
		mark := &wal.Mark{Index: 1, Term: 1, ConfState: members}
		end := mark // the snapshot's position
		machine := &tape{}
		for i, term := range h.terms {
			index := uint64(i + 2)
			if index <= h.snap {
				machine.all = append(machine.all, command(group, term, index)...)
				end = &wal.Mark{Index: index, Term: term, ConfState: members}
			}
		}
		if h.snap > 0 {
			stage := apply.New(adapter.New(machine))
			w, err := store.Create(snap.Meta{Group: group, Index: end.Index, Term: end.Term, ConfState: members})
			d.must(err)
			d.must(stage.Snapshot(w))
			_, err = w.Commit()
			d.must(err)
		}
		if !h.keepsPrefix {
			mark = end
		}
		state := &wal.State{Term: h.terms[len(h.terms)-1], Commit: max(h.commit, mark.Index)}
		u := wal.Update{Group: group, Mark: mark, State: state}
		d.must(log.Append([]wal.Update{u}, true))
		for i, term := range h.terms {
			index := uint64(i + 2)
			if index <= mark.Index {
				continue
			}
			e := h.other[index]
			if e == nil {
				e = &pb.Entry{Data: encodeEntry(command(group, term, index), time.Now().UnixNano())}
			}
			e.Index, e.Term = &index, &term
			d.must(log.Append([]wal.Update{{Group: group, Entries: []*pb.Entry{e}}}, true))
		}
	}
	d.must(errors.Join(log.Close(), store.Close()))
	return d
}

func (d *disk) must(err error) {
	d.t.Helper()
	if err != nil {
		d.t.Fatal(err)
	}
}

// read reads the data directories and returns the recovery verdict.
func read(t *testing.T, disks ...*disk) *recovery.Verdict {
	t.Helper()
	var survivors []*recovery.Survivor
	for _, d := range disks {
		s, err := recovery.Read(d.dir)
		if err != nil {
			t.Fatal(err)
		}
		survivors = append(survivors, s)
	}
	v, err := recovery.Assess(survivors)
	if err != nil {
		t.Fatal(err)
	}
	return v
}

// content returns the contents of all files in the directory.
func content(t *testing.T, dir string) string {
	t.Helper()
	var all strings.Builder
	err := filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		fmt.Fprintln(&all, path)
		if err != nil || entry.IsDir() {
			return err
		}
		b, err := os.ReadFile(path)
		all.Write(b)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all.String()
}

// open starts a node on the directory, as one of the initial members 1 to 5.
func (d *disk) open() (*node.Node, error) {
	o := node.Options{ClusterID: "test", ID: replicaid.Member(d.id), Dir: d.dir, Tick: 10 * time.Millisecond, SyncTimeout: time.Minute,
		SegmentBytes: 64 << 10}
	for id := range uint64(5) {
		o.Members = append(o.Members, node.Member{ID: id + 1, Address: porttest.Address(d.t)})
	}
	return node.Open(o)
}

// checkServes starts a node on the directory and checks the state of each group.
func (d *disk) checkServes(want map[uint64]string) {
	d.t.Helper()
	n, err := d.open()
	d.must(err)
	defer n.Close()
	for id, text := range want {
		g, err := n.StartGroup(id, &tape{})
		d.must(err)
		proctest.Within(d.t, time.Minute, fmt.Sprintf("group %d serves", id), func() bool { return g.Ready() == nil })
		if _, err := g.Propose(d.t.Context(), []byte("new")); err != nil {
			d.t.Errorf("group %d: %v", id, err)
		}
		got, err := g.Read(d.t.Context(), nil, node.Linearizable)
		if err != nil || string(got.Answer) != text+"new" {
			d.t.Errorf("state of group %d = %q, %v, want %q", id, got.Answer, err, text+"new")
		}
		if m := g.Membership(); len(m.Voters) != 1 || m.Joint || len(m.Learners) > 0 {
			d.t.Errorf("membership of group %d = %s, want a single voter", id, &m)
		}
	}
}

// entries returns the state of a tape that has applied one command for each of the terms, starting at index 2.
func entries(group uint64, terms ...uint64) (text string) {
	for i, term := range terms {
		text += command(group, term, uint64(i+2))
	}
	return text
}

var five = []uint64{1, 2, 3, 4, 5}

// Each survivor has the newest log of one group. The target copies the other groups, including their snapshots.
func TestNewestLogsOnDifferentSurvivors(t *testing.T) {
	t.Parallel()
	one := (&disk{t: t, dir: filepath.Join(t.TempDir(), "1"), id: 1, groups: map[uint64]*history{
		1: {terms: []uint64{1, 1, 2, 2}, commit: 4, voters: five},
		2: {terms: []uint64{1, 1, 1}, commit: 3, voters: five},
		3: {terms: []uint64{1, 1}, commit: 2, voters: five},
	}}).write()
	two := (&disk{t: t, dir: filepath.Join(t.TempDir(), "2"), id: 2, groups: map[uint64]*history{
		1: {terms: []uint64{1, 1, 1, 1, 1}, commit: 3, voters: five},
		2: {terms: []uint64{1, 1, 3, 3, 3}, commit: 4, voters: five, snap: 3},
		3: {terms: []uint64{1}, commit: 2, voters: five},
	}}).write()
	before := content(t, one.dir) + content(t, two.dir)
	v := read(t, one, two)
	if content(t, one.dir)+content(t, two.dir) != before {
		t.Error("reading the directories modified them")
	}
	result, err := v.Apply()
	if err != nil {
		t.Fatal(err)
	}
	if archived := result.Archived[two.dir]; !recovery.IsArchived(archived) {
		t.Errorf("Archived = %v, want the directory of member 2", result.Archived)
	}
	one.checkServes(map[uint64]string{1: entries(1, 1, 1, 2, 2), 2: entries(2, 1, 1, 3, 3, 3), 3: entries(3, 1, 1)})
	if g, err := generation.Read(one.dir); err != nil || g != result.Generation {
		t.Errorf("generation %q, %v, want %s", g, err, result.Generation)
	}
	// Repeating the recovery does not modify the target.
	two.dir = result.Archived[two.dir]
	again := read(t, one, two)
	if !again.Done || len(again.Objections) > 0 || len(again.Behind) != 1 {
		t.Errorf("verdict after the recovery = %+v, want Done without objections", again)
	}
	if r, err := again.Apply(); err != nil || len(r.Archived) > 0 {
		t.Errorf("second Apply = %+v, %v, want nothing archived", r, err)
	}
}

// The longer log belongs to another cluster, whose entries have the same terms. It must not replace the shorter one.
func TestLogsOfDifferentClustersAreRejected(t *testing.T) {
	t.Parallel()
	var survivors []*recovery.Survivor
	for i, origin := range []string{"", "three", "alone"} {
		d := (&disk{t: t, dir: t.TempDir(), id: uint64(i + 1), groups: map[uint64]*history{
			1: {terms: []uint64{2, 2, 2}[:i+1], commit: 2, voters: []uint64{1, 2, 3}}}}).write()
		if origin != "" {
			sum := crc32.ChecksumIEEE(fmt.Append(nil, read(t, d).Target.Incarnation, " ", origin))
			d.must(os.WriteFile(filepath.Join(d.dir, "wal", "origin"), fmt.Appendf(nil, "%s %08x\n", origin, sum), 0o600))
		}
		survivors = append(survivors, read(t, d).Target)
	}
	if _, err := recovery.Assess(survivors[:2]); err != nil {
		t.Errorf("Assess with a log that has no origin file = %v, want nil", err)
	}
	if _, err := recovery.Assess(survivors); !strings.Contains(fmt.Sprint(err), "belong to two clusters") {
		t.Errorf("Assess with different origin files = %v, want a cluster conflict", err)
	}
}

func TestRecoveryChecksAndInvalidatesUUID(t *testing.T) {
	t.Parallel()
	withUUID := func(id uint64, uuid string) *disk {
		d := (&disk{t: t, dir: t.TempDir(), id: id, groups: map[uint64]*history{
			1: {terms: []uint64{2, 2}, commit: 2, voters: []uint64{1, 2, 3}}}}).write()
		log, err := wal.Open(wal.Options{FS: vfs.OS{}, Dir: filepath.Join(d.dir, "wal"), SegmentBytes: 64 << 10,
			Identity: wal.Identity{ClusterID: "test", NodeID: id}})
		d.must(err)
		d.must(log.SetMetadata(clusterid.Record{UUID: uuid}.Encode()))
		d.must(log.Close())
		return d
	}
	one, unknown := withUUID(1, "a"), withUUID(2, "a")
	superblocks, _ := filepath.Glob(filepath.Join(unknown.dir, "wal", "superblock.*"))
	for _, file := range superblocks {
		unknown.must(os.Remove(file))
	}
	for d, wantOK := range map[*disk]bool{withUUID(2, "a"): true, unknown: true, withUUID(2, "b"): false, withUUID(2, ""): false} {
		other, err := recovery.Read(d.dir)
		d.must(err)
		if _, err := recovery.Assess([]*recovery.Survivor{read(t, one).Target, other}); (err == nil) != wantOK {
			t.Errorf("Assess with UUID %q: unexpected result %v", other.UUID, err)
		}
	}
	result, err := read(t, one).Apply()
	one.must(err)
	if got, want := read(t, one).Target.UUID, clusterid.Derive("test", result.Generation).UUID; got != want {
		t.Errorf("after the recovery the UUID is %s, want %s", got, want)
	}
}

// A rejoined replica can be the target, whether or not it was already a voter. Data of earlier replicas is ignored.
func TestRecoveryFromRejoinedReplica(t *testing.T) {
	t.Parallel()
	two, three := replicaid.New(2, 1<<40), replicaid.New(3, 1<<41)
	for _, voters := range [][]uint64{{1, two, three}, {1, 2, three}} {
		d := (&disk{t: t, dir: t.TempDir(), id: two, groups: map[uint64]*history{
			1: {terms: []uint64{1, 2, 2}, commit: 4, voters: voters, snap: 3}}}).write()
		for _, name := range []string{"wal.ended", "snap.ended", "state.ended"} {
			d.must(os.CopyFS(filepath.Join(d.dir, name), os.DirFS(filepath.Join(d.dir, "wal"))))
		}
		v := read(t, d)
		if v.Target.ID != 2 || fmt.Sprint(v.Groups[0].Voters) != "[1 2 3]" || v.Done {
			t.Errorf("target = %d, voters = %d, Done = %t, want 2, [1 2 3] and false", v.Target.ID, v.Groups[0].Voters, v.Done)
		}
		_, err := v.Apply()
		d.must(err)
		d.checkServes(map[uint64]string{1: entries(1, 1, 2, 2)})
		if !read(t, d).Done {
			t.Error("Done = false after the recovery, want true")
		}
	}
}

// Session 1 was opened in entries that only the lost members had, so a new session reuses its ID. The old client still writes.
func TestLostSessionIsRejectedAfterRecovery(t *testing.T) {
	t.Parallel()
	one := (&disk{t: t, dir: t.TempDir(), id: 1, groups: map[uint64]*history{
		1: {terms: []uint64{1, 1}, commit: 3, voters: five}}}).write()
	_, err := read(t, one).Apply()
	one.must(err)
	n, err := one.open()
	one.must(err)
	defer n.Close()
	g, err := n.StartGroup(1, &tape{})
	one.must(err)
	s, err := g.OpenSession(t.Context())
	one.must(err)
	if s.ID() != 1 {
		t.Fatalf("new session ID = %d, want 1", s.ID())
	}
	writeInLostSession := func(sequence uint64, command string) error {
		_, err := private.Of(g).GoSession(nil, "", 1, sequence, sequence-1, []byte(command)).Wait(t.Context())
		return err
	}
	one.must(writeInLostSession(1, "a"))
	for _, command := range []string{"b", "c"} {
		_, err := s.Propose(t.Context(), []byte(command))
		one.must(err)
	}
	if err := writeInLostSession(2, "d"); !errors.Is(err, node.ErrSequenceTooOld) {
		t.Errorf("write in the lost session = %v, want ErrSequenceTooOld", err)
	}
	got, err := g.Read(t.Context(), nil, node.Linearizable)
	if want := entries(1, 1, 1) + "abc"; err != nil || string(got.Answer) != want {
		t.Errorf("state = %q, %v, want %q", got.Answer, err, want)
	}
}

// Recovery can copy a log that starts at a lower index than the target's own log of that group.
func TestCopiedLogStartsEarlier(t *testing.T) {
	t.Parallel()
	one := (&disk{t: t, dir: filepath.Join(t.TempDir(), "1"), id: 1, groups: map[uint64]*history{
		1: {terms: []uint64{1, 1, 2, 2}, commit: 4, voters: five},
		2: {terms: []uint64{1, 1, 1, 1, 1}, commit: 6, voters: five, snap: 6},
		3: {terms: []uint64{1, 1}, commit: 2, voters: five},
	}}).write()
	two := (&disk{t: t, dir: filepath.Join(t.TempDir(), "2"), id: 2, groups: map[uint64]*history{
		1: {terms: []uint64{1, 1}, commit: 3, voters: five},
		2: {terms: []uint64{1, 1, 1, 1, 1, 1, 1}, commit: 6, voters: five, snap: 3},
		3: {terms: []uint64{1}, commit: 2, voters: five},
	}}).write()
	if _, err := read(t, one, two).Apply(); err != nil {
		t.Fatal(err)
	}
	one.checkServes(map[uint64]string{1: entries(1, 1, 1, 2, 2), 2: entries(2, 1, 1, 1, 1, 1, 1, 1), 3: entries(3, 1, 1)})
}

// A compacted log is unusable if the on-disk state is unreadable.
func TestCorruptedOnDiskState(t *testing.T) {
	t.Parallel()
	one := (&disk{t: t, dir: t.TempDir(), id: 1, groups: map[uint64]*history{
		1: {terms: []uint64{1, 1, 1, 1}, commit: 4, voters: five, snap: 3}}}).write()
	state := filepath.Join(one.dir, "state", "1")
	one.must(errors.Join(os.RemoveAll(filepath.Join(one.dir, "snap")), os.MkdirAll(state, 0o700),
		os.WriteFile(filepath.Join(state, "state.db"), []byte("damaged"), 0o600)))
	if v := read(t, one); len(v.Groups) > 0 || len(v.Unrecoverable) != 1 {
		t.Errorf("verdict = %+v, want one unrecoverable group", v)
	}
}

// TestStateWithoutTimestamp reads a group without writes, whose state has no timestamp.
func TestStateWithoutTimestamp(t *testing.T) {
	t.Parallel()
	one := (&disk{t: t, dir: t.TempDir(), id: 1, groups: map[uint64]*history{
		1: {terms: []uint64{1, 1}, commit: 3, voters: five, snap: 3}}}).write()
	if until := read(t, one).Groups[0].Best.Groups[1].Until; !until.IsZero() {
		t.Errorf("time of the last write = %v, want zero", until)
	}
}

// One survivor has a hole in its log, with committed entries after it. The log of the other survivor is shorter.
// Assess must fail, because a recovery would lose committed entries.
func TestCommittedEntriesAfterAHole(t *testing.T) {
	t.Parallel()
	one := (&disk{t: t, dir: t.TempDir(), id: 1, groups: map[uint64]*history{
		1: {terms: []uint64{1, 1, 1, 1, 1, 1, 1}, commit: 8, voters: five}}}).write()
	two := (&disk{t: t, dir: t.TempDir(), id: 2, groups: map[uint64]*history{
		1: {terms: []uint64{1, 1, 1, 1}, commit: 5, voters: five}}}).write()
	one.corrupt()
	var survivors []*recovery.Survivor
	for _, d := range []*disk{one, two} {
		s, err := recovery.Read(d.dir)
		one.must(err)
		survivors = append(survivors, s)
	}
	if _, err := recovery.Assess(survivors); err == nil || !strings.Contains(err.Error(), "member 1 has committed entry 8") {
		t.Errorf("Assess = %v, want an error about committed entry 8", err)
	}
}

// Recovery leaves a single voter even if the log has an uncommitted membership change, here to the voters 1, 6 and 7.
func TestRecoveryDuringMembershipChange(t *testing.T) {
	t.Parallel()
	change := &pb.ConfChangeV2{Transition: pb.ConfChangeTransitionJointImplicit.Enum()}
	remove, voter, learner := pb.ConfChangeRemoveNode.Enum(), pb.ConfChangeAddNode.Enum(), pb.ConfChangeAddLearnerNode.Enum()
	for id, kind := range map[uint64]*pb.ConfChangeType{2: remove, 3: remove, 6: voter, 7: voter, 8: learner} {
		change.Changes = append(change.Changes, &pb.ConfChangeSingle{Type: kind, NodeId: &id})
	}
	data, err := proto.Marshal(change)
	if err != nil {
		t.Fatal(err)
	}
	one := (&disk{t: t, dir: t.TempDir(), id: 1, groups: map[uint64]*history{1: {terms: []uint64{1, 1, 1}, commit: 2,
		voters: []uint64{1, 2, 3}, other: map[uint64]*pb.Entry{3: {Type: pb.EntryConfChangeV2.Enum(), Data: data}}}}}).write()
	v := read(t, one)
	if got := fmt.Sprint(v.Groups[0].Voters); got != "[1 2 3 6 7]" {
		t.Errorf("voters = %s, want [1 2 3 6 7]", got)
	}
	if _, err := v.Apply(); err != nil {
		t.Fatal(err)
	}
	one.checkServes(map[uint64]string{1: command(1, 1, 2) + command(1, 1, 4)})
}

// corrupt makes entry 4 of the first group unreadable.
func (d *disk) corrupt() {
	d.t.Helper()
	files, err := filepath.Glob(filepath.Join(d.dir, "wal", "*.wal"))
	d.must(err)
	for _, file := range files {
		b, err := os.ReadFile(file)
		d.must(err)
		d.must(os.WriteFile(file, bytes.Replace(b, []byte(command(1, 1, 4)), []byte("1.1.x "), 1), 0o600))
	}
}

// Entries after a hole in the only surviving log are discarded, unless a snapshot covers the hole.
func TestSurvivorWithAHole(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ snapshot, last uint64 }{{0, 3}, {5, 6}} {
		one := (&disk{t: t, dir: t.TempDir(), id: 1, groups: map[uint64]*history{
			1: {terms: []uint64{1, 1, 1, 1, 1}, commit: 5, voters: five, snap: c.snapshot, keepsPrefix: true}}}).write()
		one.corrupt()
		v := read(t, one)
		if g := v.Groups[0].Best.Groups[1]; (g.Corruption != "") != (c.snapshot == 0) || g.Last.Index != c.last {
			t.Errorf("snapshot at index %d: unexpected group %+v", c.snapshot, g)
		}
		if _, err := v.Apply(); err != nil {
			t.Fatal(err)
		}
		one.checkServes(map[uint64]string{1: entries(1, []uint64{1, 1, 1, 1, 1}[:c.last-1]...)})
	}
}

// An interrupted recovery resumes and keeps its progress. Until then, no node can start on the directory.
func TestInterruptedRecovery(t *testing.T) {
	t.Parallel()
	one := (&disk{t: t, dir: filepath.Join(t.TempDir(), "1"), id: 1, groups: map[uint64]*history{
		1: {terms: []uint64{1, 1, 2, 2}, commit: 4, voters: five},
		2: {terms: []uint64{1, 1}, commit: 3, voters: five}}}).write()
	two := (&disk{t: t, dir: filepath.Join(t.TempDir(), "2"), id: 2, groups: map[uint64]*history{
		1: {terms: []uint64{1, 1}, commit: 3, voters: five},
		2: {terms: []uint64{1, 1, 1, 1}, commit: 4, voters: five}}}).write()
	// The directory of the other member cannot be read when group 2 is to be copied.
	v := read(t, one, two)
	hidden := filepath.Join(two.dir, "wal.hidden")
	if err := os.Rename(filepath.Join(two.dir, "wal"), hidden); err != nil {
		t.Fatal(err)
	}
	if _, err := v.Apply(); err == nil || !strings.Contains(err.Error(), "until the recovery is run again") {
		t.Fatalf("Apply = %v, want an error that asks to rerun the recovery", err)
	}
	if n, err := one.open(); !errors.Is(err, generation.ErrUnfinished) {
		t.Fatalf("open after a partial recovery = %v, %v, want ErrUnfinished", n, err)
	}
	if err := os.Rename(hidden, filepath.Join(two.dir, "wal")); err != nil {
		t.Fatal(err)
	}
	if v = read(t, two, one); v.Target.ID != 1 || !v.Target.Interrupted || len(v.Objections) > 0 {
		t.Errorf("verdict = %+v, want the recovery to resume on member 1", v)
	}
	if _, err := v.Apply(); err != nil {
		t.Fatal(err)
	}
	one.checkServes(map[uint64]string{1: entries(1, 1, 1, 2, 2), 2: entries(2, 1, 1, 1, 1)})
}

// Members 1 and 4 survive a swap of member 3 for member 4. Until the swap is committed, members 2 and 3 can elect a leader.
func TestQuorumDuringASwap(t *testing.T) {
	swap, _ := proto.Marshal(&pb.ConfChangeV2{Changes: []*pb.ConfChangeSingle{
		{Type: pb.ConfChangeAddNode.Enum(), NodeId: new(uint64(4))}, {Type: pb.ConfChangeRemoveNode.Enum(), NodeId: new(uint64(3))}}})
	entries := map[uint64]*pb.Entry{2: {Type: pb.EntryConfChangeV2.Enum(), Data: swap}, 3: {Type: pb.EntryConfChangeV2.Enum()}}
	for commit, want := range map[uint64]bool{2: false, 3: true} {
		groups := map[uint64]*history{1: {terms: []uint64{2, 2}, other: entries, commit: commit, voters: []uint64{1, 2, 3}}}
		c := read(t, (&disk{t, t.TempDir(), 1, groups}).write(), (&disk{t, t.TempDir(), 4, groups}).write()).Groups[0]
		if !c.HasQuorum || c.IsComplete != want {
			t.Errorf("commit index %d: unexpected HasQuorum or IsComplete in %+v", commit, c)
		}
	}
}
