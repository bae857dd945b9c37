package drive

import (
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/raft/replica"
	"github.com/connectraft/connect/snap"
)

// A leader that is low on space transfers leadership only to a member that rejects fewer commands, so transfers cannot cycle.
func TestLeaderTransfersOnlyToMemberWithMoreSpace(t *testing.T) {
	for name, test := range map[string]struct {
		levels     [3]Shortage // shortage levels of the leader and nodes 2 and 3
		transferee uint64      // the expected transfer target, or 0 for none
	}{
		"all reject large commands":         {levels: [3]Shortage{OnlySmall, OnlySmall, OnlySmall}},
		"both followers have less space":    {levels: [3]Shortage{OnlySmall, NoCommands, NoCommands}},
		"one follower accepts all commands": {[3]Shortage{OnlySmall, OnlySmall, Tight}, 3},
		"one follower has more space":       {[3]Shortage{NoCommands, NoCommands, OnlySmall}, 3},
		"both followers have more space":    {[3]Shortage{NoCommands, OnlySmall, NoShortage}, 3},
	} {
		t.Run(name, func(t *testing.T) {
			c := newTestMember(t)
			c.lead()
			status, own := c.core.Status(), &wire{fake: c.fake}
			c.receiveMessage(3, &pb.Message{Type: pb.MsgAppResp.Enum(), Term: &status.Term, Index: &status.LastIndex})
			c.Node.Network = own
			for id := uint64(2); id <= 3; id++ {
				f, d := newFake(t, 1, 2, 3)
				w := &wire{fake: f}
				d.Node.Network = w
				d.Node.Disk.SetShortage(test.levels[id-1])
				d.Node.SendHeartbeat(1)
				if err := c.Node.handleHeartbeat(id, w.heartbeat); err != nil {
					t.Fatal(err)
				}
			}
			c.Node.Disk.SetShortage(test.levels[0])
			if c.Driver.tick(false); own.transferee != test.transferee {
				t.Errorf("transfer target = %d, want %d", own.transferee, test.transferee)
			}
		})
	}
}

// While the disk has space for small commands, the log is retained for a peer that is catching up from a snapshot. It is not
// retained for a peer whose transfers keep failing.
func TestShortageKeepsTheLogForAPeerThatCatchesUp(t *testing.T) {
	for _, test := range []struct {
		level Shortage
		state pinState
		first uint64
	}{
		{Tight, pinSendFailed, 41},
		{OnlySmall, pinSending, 41},
		{OnlySmall, pinCatchingUp, 41},
		{OnlySmall, pinBackoff, 81},
		{NoCommands, pinCatchingUp, 81},
	} {
		f, d := newFake(t, 1)
		f.grow(100)
		d.Node.Disk.SetShortage(test.level)
		d.setPin(2, pin{state: test.state, index: 40})
		d.Snapshots.compactUpTo.Store(80)
		if d.Snapshots.compact(); d.RaftLog().FirstIndex() != test.first {
			t.Errorf("%+v: FirstIndex() = %d, want test.first", test, d.RaftLog().FirstIndex())
		}
	}
}

// A nearly full disk has no space for a copy of an on-disk state, so a follower behind the compacted log could never catch up.
func TestShortageRetainsLogForFollowersWithOnDiskState(t *testing.T) {
	for _, test := range []struct {
		level   Shortage
		members []uint64
		retains bool
		first   uint64
	}{
		{Tight, []uint64{1}, false, 101},
		{Tight, []uint64{1, 2, 3}, false, 2},
		{OnlySmall, []uint64{1, 2, 3}, false, 91},
		{NoCommands, []uint64{1, 2, 3}, false, 101},
		{NoCommands, []uint64{1, 2, 3}, true, 2},
	} {
		d, _ := newCounted(t, test.members, 100)
		if test.retains {
			d.Node.Disk.SmallLogBytes.Store(1 << 20)
		}
		d.Node.Disk.SetShortage(test.level)
		if err := d.Applier.applyEntries(&replica.Apply{MinMatch: 90}); err != nil {
			t.Fatal(err)
		}
		d.Applier.stateCommits.index.Store(100)
		if d.Applier.reclaimSpace(100); d.RaftLog().FirstIndex() != test.first {
			t.Errorf("%+v: FirstIndex() = %d, want test.first", test, d.RaftLog().FirstIndex())
		}
	}
}

func TestUnsentSnapshotRetainsNoLogOnAFullDisk(t *testing.T) {
	for level, want := range map[Shortage]uint64{OnlySmall: 41, NoCommands: 81} {
		d, _ := newCounted(t, []uint64{1, 2, 3}, 100)
		d.Node.Disk.SetShortage(level)
		d.Snapshots.newest.Store(&snap.Manifest{Meta: snap.Meta{Index: 40}})
		if d.Applier.trimTo(80); d.RaftLog().FirstIndex() != want {
			t.Errorf("shortage level %d: FirstIndex() = %d, want %d", level, d.RaftLog().FirstIndex(), want)
		}
	}
}

func TestFullDiskAcceptsCommandsThatFreeSpace(t *testing.T) {
	d := Disk{MayFree: func(c []byte) bool { return c[0] != 'a' }, IsEssential: func(c []byte) bool { return c[0] == 't' }}
	d.SetShortage(NoCommands)
	d.Limit.Set(0, 1)
	expect := func(what string, c *Call, want bool) {
		t.Helper()
		if got := !d.rejectsCommand(c) && d.Limit.reserve(c, d.isExempt); got != want {
			t.Errorf("%s: accepted = %t, want %t", what, got, want)
		}
	}
	large := append([]byte("result"), make([]byte, SmallCommandBytes)...)
	expect("command that frees no space", &Call{Payload: []byte("append")}, false)
	expect("large command that may free space", &Call{Payload: large}, true)
	expect("second large command, over the byte limit", &Call{Payload: large}, false)
	expect("small command that may free space", &Call{Payload: []byte("result")}, true)

	d.Exhausted.Store(true)
	expect("small command after the disk reserve is exhausted", &Call{Payload: []byte("result")}, false)
	expect("essential command from a follower", &Call{Payload: []byte("tick"), batch: new(receivedBatch)}, false)
	expect("essential command from the leader", &Call{Payload: []byte("tick")}, true)
	d.full.Store(true)
	expect("essential command with a full WAL", &Call{Payload: []byte("tick")}, false)
}
