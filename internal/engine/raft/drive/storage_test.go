package drive

import (
	"cmp"
	"testing"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/connectraft/connect/internal/system/crashfs"
	"github.com/connectraft/connect/wal"
)

// TestElectionReadsNothing checks that an election needs no disk reads. Raft first looks for membership changes among all
// entries that are still to be applied, and after a start that may be most of the log.
func TestElectionReadsNothing(t *testing.T) {
	for name, c := range map[string]struct {
		last *pb.Entry
		want raft.StateType
	}{
		"commands": {new(pb.Entry), raft.StatePreCandidate},
		"a change of the membership": {&pb.Entry{Type: pb.EntryConfChange.Enum(), Data: encode(t, &pb.ConfChange{
			Type: pb.ConfChangeAddLearnerNode.Enum(), NodeId: new(uint64(4))})}, raft.StateFollower},
	} {
		t.Run(name, func(t *testing.T) {
			f, d := newFake(t, 1, 2, 3)
			if err := d.startCore(); err != nil {
				t.Fatal(err)
			}
			term, first := d.RaftLog().State().Term, d.RaftLog().LastIndex()+1
			list := make([]*pb.Entry, 3001)
			list[3000] = c.last
			for i := range list {
				list[i] = cmp.Or(list[i], new(pb.Entry))
				list[i].Index, list[i].Term = new(first+uint64(i)), &term
			}
			if err := f.Append(wal.Update{Group: 1, Entries: list,
				State: &wal.State{Term: term, Commit: c.last.GetIndex()}}); err != nil {
				t.Fatal(err)
			}
			if err := d.Node.WAL().Close(); err != nil {
				t.Fatal(err)
			}
			setLog(d.Node, f.openLog()) // with nothing in its cache
			d = f.start(d.Node, 1, 2, 3)
			if _, err := d.Start(); err != nil {
				t.Fatal(err)
			}
			reads := 0
			f.disk.Inject(crashfs.Fault{Ops: crashfs.OpRead, Times: -1, Do: crashfs.Effect{Hook: func(crashfs.Op) { reads++ }}})
			pass := func() {
				in := f.inbox.Take()
				d.Step(&in)
			}
			pass()
			if reads == 0 {
				t.Fatal("setup: no entries were read from disk")
			}
			reads = 0
			for range 3 * d.Node.ElectionTicks {
				d.loop.Tick()
				pass()
			}
			if role := d.core.Status().Role; role != c.want || reads != 0 {
				t.Errorf("the replica is a %v after %d reads, want a %v after none", role, reads, c.want)
			}
		})
	}
}

func encode(t *testing.T, m proto.Message) []byte {
	t.Helper()
	b, err := proto.Marshal(m)
	if err != nil {
		t.Fatal(err)
	}
	return b
}
