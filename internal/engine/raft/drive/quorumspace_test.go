package drive

import "testing"

func TestLeaderRejectsCommandsWhenQuorumLacksSpace(t *testing.T) {
	c := newTestMember(t)
	c.lead()
	c.Node.Disk.MayFree = func(command []byte) bool { return string(command) != "put" }
	c.Node.Disk.IsEssential = func(command []byte) bool { return string(command) == "expire" }
	for _, step := range []struct {
		peer        uint64
		level       Shortage
		isExhausted bool
		accepted    string
	}{
		{2, NoShortage, false, "put delete expire "},
		{3, NoCommands, true, "put delete expire "},
		{2, NoCommands, false, "delete expire "},
		{2, NoCommands, true, "expire "},
		{3, OnlySmall, false, "put delete expire "},
	} {
		f, follower := newFake(t, 1, 2, 3)
		w := &wire{fake: f}
		follower.Node.Network = w
		follower.Node.Disk.SetShortage(step.level)
		follower.Node.Disk.Exhausted.Store(step.isExhausted)
		follower.Node.SendHeartbeat(1)
		if err := c.Node.handleHeartbeat(step.peer, w.heartbeat); err != nil {
			t.Fatal(err)
		}
		accepted := ""
		for _, command := range []string{"put", "delete", "expire"} {
			if !c.quorumLacksSpace(&Call{Payload: []byte(command)}) {
				accepted += command + " "
			}
		}
		if accepted != step.accepted || c.IsDiskExhausted() != (accepted == "expire ") {
			t.Errorf("%+v: accepted %q, exhausted: %t", step, accepted, c.IsDiskExhausted())
		}
	}
}
