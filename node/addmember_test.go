package node_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/connectraft/connect/node"
)

func TestAddingAWipedMemberWithALargeIDFails(t *testing.T) {
	virtual(t, func(t *testing.T) {
		const id = 70000
		c := newTestCluster(t, 3, nil)
		c.ready()
		add := node.Change{Add: []node.Member{c.join(id)}}
		c.change(1, add)
		c.registered()
		c.change(1, add) // its log is intact
		c.wipe(id)
		c.start(id)
		_, err := c.groups[1].ChangeMembership(background(t), add, nil)
		if !errors.Is(err, node.ErrInvalidChange) || !strings.Contains(err.Error(), "65535") {
			t.Errorf("got %v, want an error that names the limit", err)
		}
	})
}

func TestJoinedMemberReportsTheAddressOfAnInitialMember(t *testing.T) {
	virtual(t, func(t *testing.T) {
		c := newTestCluster(t, 1, nil)
		c.ready()
		add := node.Change{Add: []node.Member{c.join(2)}}
		c.change(1, add)
		c.ready()
		c.lead(2)
		member, _ := c.groups[2].Member(1)
		listed, _ := new(c.groups[2].Membership()).Member(1)
		returned, _ := new(c.change(2, add)).Member(1)
		for method, m := range map[string]node.Member{"Member": member, "Membership": listed, "ChangeMembership": returned} {
			if want := c.options.Members[0].Address; m.Address != want {
				t.Errorf("%s reports the address %q, want %q", method, m.Address, want)
			}
		}
	})
}
