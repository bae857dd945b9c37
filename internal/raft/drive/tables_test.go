package drive

import (
	"encoding/binary"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/apply"
	"github.com/connectraft/connect/internal/raft/replica"
	"github.com/connectraft/connect/internal/raft/rollout"
)

func TestFullTablesUseOnlyPermittedFormats(t *testing.T) {
	f, _ := newFake(t, 1)
	g, state := f.group, f.group.Applier.state
	g.Node.Tables.Limit = 1
	for i, step := range []struct {
		support rollout.Support
		opens   int
		want    rollout.Format
	}{
		{rollout.Support{Common: rollout.Format05}, 3, rollout.Format05},
		{rollout.Support{Common: rollout.Format06, IsHeld: true}, 3, rollout.Format05},
		{rollout.Support{Common: rollout.Format06}, 1, rollout.Format05}, // only recomputes the eviction plan
		{rollout.Support{Common: rollout.Format05}, 3, rollout.Format05}, // a downgrade after planning
		{rollout.Support{Common: rollout.Format06}, 3, rollout.Format06},
	} {
		g.Node.Formats.SetSupport(step.support)
		for range step.opens {
			c := &Call{Group: g, Payload: apply.OpenSession(), System: true, User: 1}
			header := binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint64([]byte{2}, 0), 1) // format, clock, commands
			e := &pb.Entry{Index: new(state.Index() + 1), Data: replica.AppendCommand(header, c.Prepare(c.Command()))}
			if err := state.ApplyEntry(e, nil, nil); err != nil {
				t.Fatal(err)
			}
			g.Applier.publishTables()
		}
		if sessions, _ := state.Sessions(); state.Format() != step.want || sessions > 2 {
			t.Errorf("step %d: format %v with %d sessions, want %v with at most 2", i, state.Format(), sessions, step.want)
		}
	}
}
