package replica_test

import (
	"errors"
	"testing"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/raft/replica"
)

// failing is a log that cannot be read any more after some reads. Raft panics then.
type failing struct {
	*raft.MemoryStorage
	reads int
}

func (f *failing) Term(index uint64) (uint64, error) {
	if f.reads--; f.reads < 0 {
		return 0, errors.New("the disk has failed")
	}
	return f.MemoryStorage.Term(index)
}

func (f *failing) Entries(from, to, most uint64) ([]*pb.Entry, error) {
	if f.reads--; f.reads < 0 {
		return nil, errors.New("the disk has failed")
	}
	return f.MemoryStorage.Entries(from, to, most)
}

// Wherever raft panics, every change, command and read that waits is found, so that its caller gets an answer.
func TestNothingIsLostWhenRaftPanics(t *testing.T) {
	const enough = 100
	panics := 0
	for intact := range enough {
		c := newCluster(t)
		s := &failing{reads: 1 << 30}
		c.configure = func(config *replica.Config) {
			s.MemoryStorage = config.Storage.(*raft.MemoryStorage)
			config.Storage = s
		}
		c.begin(1, 1, 2, 3)
		c.elect(1)
		asked, p, waits := &change{what: "l4"}, &command{data: "a"}, &read{}
		s.reads = intact
		if !panicked(func() {
			c.cores[1].ChangeMembers(asked)
			c.cores[1].Propose(proposals(p))
			c.cores[1].Read([]replica.Read{waits})
			c.settle()
		}) {
			continue
		}
		panics++
		queued, placed := c.cores[1].Pending()
		commands := len(queued) + len(placed) + len(c.done) + len(c.lost)
		reads := len(c.cores[1].PendingReads()) + len(c.reads)
		c.changes = append(c.changes, c.cores[1].PendingChanges()...)
		if _, ends, _ := c.end(1, asked); ends != 1 || commands != 1 || reads != 1 {
			t.Errorf("a panic behind %d reads: the change ended %d times, the command %d, the read %d",
				intact, ends, commands, reads)
		}
	}
	if panics == 0 || panics == enough {
		t.Errorf("%d panics in %d runs", panics, enough)
	}
}

func panicked(work func()) (yes bool) {
	defer func() { yes = recover() != nil }()
	work()
	return false
}
