package backend

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/engine/raft/drive"
	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/commands"
)

func TestFailures(t *testing.T) {
	address := func(id uint64) string { return map[uint64]string{2: "127.0.0.1:7002"}[id] }
	tests := []struct {
		err    error
		kind   commands.Kind
		status wire.Status
		prefix string
	}{
		{node.ErrNoLeader, commands.Write, wire.NoLeader, "CLUSTERDOWN "},
		{fmt.Errorf("wrapped: %w", node.ErrOverloaded), commands.Write, wire.Overloaded, "OVERLOADED "},
		{fmt.Errorf("wrapped: %w", &drive.DroppedReadError{Bytes: 2000}), commands.Read, wire.Overloaded, "OVERLOADED unsent responses"},
		{node.ErrTooLarge, commands.Write, wire.TooLarge, "TOOLARGE "},
		{node.ErrDiskFull, commands.Write, wire.DiskFull, "DISKFULL "},
		{node.ErrClosed, commands.Read, wire.Closed, "CLOSED "},
		{node.ErrGroupFailed, commands.Read, wire.Failed, "FAILED "},
		{node.ErrQueryPanic, commands.Read, wire.Refused, "ERR "},
		{&node.NotLeaderError{Leader: 2}, commands.Write, wire.NotLeader, "NOTLEADER "},
		{&node.NotLeaderError{}, commands.Write, wire.NotLeader, "NOTLEADER "},
		{node.ErrBehind, commands.Read, wire.Behind, "BEHIND "},
		{node.ErrGroupRemoved, commands.Write, wire.NoGroup, "NOGROUP "},
		{node.ErrSessionExpired, commands.Write, wire.SessionExpired, "SESSIONEXPIRED "},
		{node.ErrSequenceTooOld, commands.Write, wire.SequenceTooOld, "SEQUENCETOOOLD "},
		{node.ErrSessionFull, commands.Write, wire.SessionFull, "SESSIONFULL "},
		{fmt.Errorf("%w: before: %w", node.ErrUnknown, node.ErrSessionExpired), commands.Write,
			wire.Unknown, "UNKNOWN "},
		{fmt.Errorf("%w: before: %w", node.ErrUnknown, &node.NotLeaderError{Leader: 2}), commands.Write,
			wire.Unknown, "UNKNOWN "},
		{node.ErrUnknown, commands.Write, wire.Unknown, "UNKNOWN outcome unknown"},
		{errors.New("something new"), commands.Write, wire.Unknown, "UNKNOWN outcome unknown"},
		{node.ErrUnknown, commands.Read, wire.Unknown, "UNKNOWN the read timed out"},
	}
	for _, test := range tests {
		f := failureOf(test.err, test.kind, address)
		if f.Status != test.status || !strings.HasPrefix(f.Text, test.prefix) {
			t.Errorf("%v: got %v %q", test.err, f.Status, f.Text)
		}
		// The error text must agree with the outcome.
		wantNotApplied := node.OutcomeOf(test.err) == node.NotApplied
		if gotNotApplied := strings.Contains(f.Text, "not applied"); gotNotApplied != wantNotApplied {
			t.Errorf("%v: NotApplied = %v, which contradicts the text %q", test.err, wantNotApplied, f.Text)
		}
	}
	if f := failureOf(&node.NotLeaderError{Leader: 2}, commands.Write, address); !strings.HasSuffix(
		f.Text, "ask 127.0.0.1:7002") {
		t.Errorf("text = %q, want the leader's address", f.Text)
	}
}
