package node

import (
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/drive"
	"github.com/connectraft/connect/internal/generation"
)

// What to do about members that do not answer is asked of one that does; and while a cluster begins for the first time there
// is nothing to do but to start them.
func TestHintNamesAMemberThatAnswers(t *testing.T) {
	Virtual(t, func(t *testing.T) {
		n := openAlone(t)
		n.options.Members = append(n.options.Members, Member{ID: 2, Admin: "127.0.0.1:7202"},
			Member{ID: 3, Admin: "127.0.0.1:7203"})
		g := n.newGroup(1, blank{}, []uint64{1, 2, 3})
		g.drive.New.Store(false)
		waits := drive.Waits{Answered: []uint64{3}, Missing: []uint64{2}, Begun: true}
		if got := g.waitsForMembers(waits, 0); !strings.Contains(got, "no answer from 2;") ||
			!strings.Contains(got, "--admin 127.0.0.1:7203") {
			t.Errorf("the hint is %q, want one to ask node 3", got)
		}
		waits = drive.Waits{Answered: []uint64{3}, Begun: true, OnlyVoter: true}
		if got := g.waitsForMembers(waits, 0); !strings.Contains(got, "only voter") {
			t.Errorf("the hint is %q, want one that says that no other node votes", got)
		}
		g.drive.New.Store(true)
		waits = drive.Waits{Answered: []uint64{3}, Missing: []uint64{2}}
		if got := g.waitsForMembers(waits, 0); !strings.Contains(got, "no answer from 2;") ||
			strings.Contains(got, "replace") {
			t.Errorf("the hint is %q, want none to replace a node of a cluster that has not begun", got)
		}
	})
}

// Only one of three members was restored. The other two answer each other, and have nothing to tell.
func TestHintForAMemberThatWasNotRestored(t *testing.T) {
	Virtual(t, func(t *testing.T) {
		n := openAlone(t)
		g, restored := n.newGroup(1, blank{}, []uint64{1, 2, 3}), generation.New("")
		g.drive.New.Store(true)
		n.generation.Store(&restored)
		waits := drive.Waits{Answered: []uint64{2, 3}, Missing: []uint64{2}, Begun: true}
		if got := g.waitsForMembers(waits, 0); !strings.Contains(got, "no data on 2;") || strings.Contains(got, "no answer") ||
			!strings.Contains(got, "restore this node from the same backup") {
			t.Errorf("the hint is %q, want one to restore this node", got)
		}
	})
}
