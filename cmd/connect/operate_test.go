package main_test

import (
	"bufio"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/test/proctest"
)

func TestTransferAndDrain(t *testing.T) {
	t.Parallel()
	f := newFake(t, 3, 1)
	one := "--admin=" + f.address(1)
	if r := expect(t, 0, "transfer", "2", one); r.stdout != "group 1: member 2 is the leader\n" {
		t.Errorf("transfer prints %q", r.stdout)
	}
	expect(t, 0, "transfer", "2", one) // is so already
	if asked := f.changes(); len(asked) != 1 {
		t.Errorf("asked for %q", asked)
	}
	r := expect(t, 0, "drain", "2", "--json", one)
	asked := f.changes()
	if r.stdout != "{\"done\":true}\n" || !slices.Equal(asked, []string{"drain of 2"}) {
		t.Errorf("drain prints %q; asked for %q", r.stdout, asked)
	}
	expect(t, 1, "transfer", "9", one)
	expect(t, 1, "drain", "9", one)
	expect(t, 2, "transfer", "two", one)

	f.disturb(nil, func(string) (bool, bool) { return true, true }) // done, without an answer that says so
	expect(t, 0, "transfer", "1", one)
	expect(t, 0, "drain", "1", one) // but the member itself, when it is asked
	f.disturb(nil, func(string) (bool, bool) { return true, false })
	if r := expect(t, 1, "drain", "2", one); !strings.Contains(r.stderr, "member 2 still leads 1 groups") {
		t.Errorf("drain says %q", r.stderr)
	}
	f.disturb(func(string) *admin.Error {
		return &admin.Error{Message: "it is behind", Kind: admin.KindInvalid, Outcome: admin.NotDone}
	}, nil)
	if r := expect(t, 1, "transfer", "3", one); !strings.Contains(r.stderr, "it is behind") {
		t.Errorf("transfer says %q", r.stderr)
	}
	expect(t, 1, "drain", "1", one)
}

func TestDrainFailsIfTheQuorumNeedsTheMember(t *testing.T) {
	t.Parallel()
	oneIsDown, twoVoters := newFake(t, 3, 1), newFake(t, 2, 1)
	oneIsDown.nodes[3].server.Close()

	for _, f := range []*fake{oneIsDown, twoVoters} {
		r := expect(t, 1, "drain", "2", "--admin", f.address(1))
		if asked := f.changes(); !strings.Contains(r.stderr, "do not stop member 2") || len(asked) > 0 {
			t.Errorf("drain printed %q, and requested %q", r.stderr, asked)
		}

		expect(t, 0, "drain", "2", "--force", "--admin", f.address(1))
		if asked := f.changes(); !slices.Equal(asked, []string{"drain of 2"}) {
			t.Errorf("drain --force requested %q", asked)
		}
	}
}

func TestDrainFailsIfAnotherGroupNeedsTheMember(t *testing.T) {
	t.Parallel()
	f := newFake(t, 3, 1, 20)
	f.set(func() { f.groups[20].Voters = f.groups[20].Voters[1:] })

	expect(t, 0, "drain", "1", "--admin", f.address(1))
	if r := expect(t, 1, "drain", "3", "--admin", f.address(1)); !strings.Contains(r.stderr, "do not stop member 3") {
		t.Errorf("drain printed %q", r.stderr)
	}
}

// The leader of the first group knows which groups exist: a member that lags still runs one that was removed, and one that
// no member could start is on no list.
func TestGroupListFollowsTheCatalog(t *testing.T) {
	t.Parallel()
	f := newFake(t, 3, 1, 2)
	one := "--admin=" + f.address(1)
	f.set(func() {
		f.nodes[3].own = map[uint64]*admin.Membership{1: f.groups[1], 2: f.groups[2],
			7: {Group: 7, Version: 1, Voters: []admin.Member{f.nodes[3].self}}}
	})
	if r := expect(t, 0, "group", "list", one); len(lines(r.stdout)) != 3 {
		t.Errorf("a removed group is listed: %q", r.stdout)
	}
	f.set(func() { f.groups[8] = &admin.Membership{Group: 8} })
	if r := expect(t, 1, "group", "list", one); !strings.Contains(r.stdout, "not running on any reachable member") {
		t.Errorf("the group that runs nowhere is not listed: %q", r.stdout)
	}
	f.set(func() { // a program has started a group of its own on each member
		delete(f.groups, 8)
		for _, n := range f.nodes {
			n.own = map[uint64]*admin.Membership{1: f.groups[1], 2: f.groups[2], 9: {Group: 9, Version: 1}}
		}
	})
	if r := expect(t, 0, "group", "list", one); !strings.Contains(r.stdout, "\n9 ") {
		t.Errorf("a group that is in no catalog is not listed: %q", r.stdout)
	}
}

func TestGroups(t *testing.T) {
	t.Parallel()
	f := newFake(t, 3, 1)
	one := "--admin=" + f.address(1)
	expect(t, 0, "group", "create", "2", "7", one)
	r := expect(t, 0, "group", "list", one)
	rows := lines(r.stdout)
	if len(rows) != 4 || !strings.HasPrefix(rows[3], "7      1       7     12 ") ||
		!strings.Contains(rows[3], "1 2 3") {
		t.Errorf("list prints %q", r.stdout)
	}
	expect(t, 0, "group", "remove", "2", one)
	var groups []uint64
	for _, line := range lines(expect(t, 0, "group", "list", "--json", one).stdout) {
		groups = append(groups, decode[struct{ Group uint64 }](t, line).Group)
	}
	if !slices.Equal(groups, []uint64{1, 7}) {
		t.Errorf("the groups are %d", groups)
	}
	f.set(func() { f.nodes[2].full, f.nodes[2].reason = true, "the log waits for room" }) // but the others serve
	expect(t, 0, "group", "list", one)
	f.set(func() { f.nodes[1].full = true })
	if r := expect(t, 1, "group", "list", one); strings.Count(r.stdout, "member 1: the disk is full") != 2 {
		t.Errorf("list prints %q", r.stdout)
	}
	f.set(func() { f.nodes[1].full, f.nodes[1].reason = false, "the state machine has not returned" })
	if r := expect(t, 1, "group", "list", one); !strings.Contains(r.stdout, "member 1: the state machine has not returned") {
		t.Errorf("list prints %q", r.stdout)
	}
	f.set(func() { f.leader = 9 })
	if r := expect(t, 1, "group", "list", one); !strings.Contains(r.stdout, "no leader") {
		t.Errorf("list prints %q", r.stdout)
	}
	f.disturb(func(string) *admin.Error {
		return &admin.Error{Message: "the id was removed", Kind: admin.KindInvalid,
			Outcome: admin.NotDone}
	}, nil)
	if r := expect(t, 1, "group", "create", "2", one); !strings.Contains(r.stderr, "was removed") {
		t.Errorf("create says %q", r.stderr)
	}
}

func TestEvents(t *testing.T) {
	t.Parallel()
	f := newFake(t, 2, 1)
	for _, as := range []string{"text", "json"} {
		cmd := exec.Command(proctest.Self(t), "events", "--admin="+f.address(1),
			"--json="+map[string]string{"text": "false", "json": "true"}[as])
		out, err := cmd.StdoutPipe()
		if err != nil {
			t.Fatal(err)
		}
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		heard := map[uint64]int{}
		in := bufio.NewScanner(out)
		for len(heard) < 2 && in.Scan() {
			if as == "json" {
				heard[decode[admin.Event](t, in.Text()).Node]++
				continue
			}
			for id, want := range map[uint64]string{
				1: " node 1 group 1 leader_changed peer 1 term 7: as told",
				2: " node 2 group 1 leader_changed peer 1 term 7: as told"} {
				if strings.HasSuffix(in.Text(), want) {
					heard[id]++
				}
			}
		}
		if len(heard) != 2 {
			t.Errorf("%s: heard %v", as, heard)
		}
		if err := cmd.Process.Signal(syscall.SIGTERM); err != nil {
			t.Fatal(err)
		}
		for in.Scan() {
		}
		if code := proctest.ExitCode(cmd.Wait()); code != 0 {
			t.Errorf("%s: exit code %d after SIGTERM", as, code)
		}
	}
	expect(t, 1, "events", "--admin=127.0.0.1:1")
}
