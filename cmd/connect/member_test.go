package main_test

import (
	"net"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/porttest"
)

func TestMembers(t *testing.T) {
	t.Parallel()
	f := newFake(t, 3, 1)
	four, five := f.add(t, 4, admin.StateWaiting), f.add(t, 5, admin.StateWaiting)
	one := "--admin=" + f.address(1)

	r := expect(t, 0, "member", "add", four.self.Admin, five.self.Admin, one)
	if r.stdout != "group 1: voters 1 2 3 4 5\n" ||
		!strings.Contains(r.stderr, "group 1: catching up: member 4 is 10 entries behind (2.0 KiB), "+
			"member 5 is restoring the snapshot\n") {
		t.Errorf("add prints %q and %q", r.stdout, r.stderr)
	}
	r = expect(t, 0, "member", "add", four.self.Admin, five.self.Admin, one)
	if r.stdout != "group 1: voters 1 2 3 4 5\n" || !strings.Contains(r.stderr, "nothing to do") {
		t.Errorf("add prints %q and %q the second time", r.stdout, r.stderr)
	}
	r = expect(t, 0, "member", "remove", "1", "2", "--json", one)
	if m := decode[admin.Membership](t, r.stdout); len(m.Voters) != 3 || m.Voters[0].ID != 3 {
		t.Errorf("remove prints %q", r.stdout)
	}
	six := f.add(t, 6, admin.StateWaiting)
	three := "--admin=" + f.address(3)
	expect(t, 0, "member", "add", "--learner", six.self.Admin, three)
	r = expect(t, 0, "member", "list", three)
	rows := lines(r.stdout)
	if len(rows) != 5 || !strings.HasPrefix(rows[4], "6   learner  127.0.0.1:106") {
		t.Errorf("list prints %q", r.stdout)
	}
	expect(t, 0, "member", "promote", "6", three)
	seven := f.add(t, 7, admin.StateWaiting)
	expect(t, 0, "member", "replace", "3="+seven.self.Admin, "--admin="+f.address(4))
	if got := f.voters(1); got != "[4 5 6 7]" {
		t.Errorf("the voters are %s", got)
	}
	// Member 5 has moved.
	f.set(func() { five.self.Peer = "127.0.0.1:999" })
	expect(t, 0, "member", "readdress", five.self.Admin, "--admin="+f.address(4))
	r = expect(t, 0, "member", "list", "--json", "--admin="+f.address(4))
	if m := decode[admin.Membership](t, r.stdout); !slices.Contains(m.Voters, five.self) {
		t.Errorf("list prints %q", r.stdout)
	}
}

// A node joins the first group before any other, and leaves it after all others.
func TestOrderOfGroups(t *testing.T) {
	t.Parallel()
	f := newFake(t, 3, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10)
	four := f.add(t, 4, admin.StateWaiting)
	r := expect(t, 0, "member", "replace", "1="+four.self.Admin, "--admin="+f.address(2))
	asked := f.changes()
	if len(asked) != 11 || asked[0] != "group 1 add [4] learn [] promote [] remove [] readdress []" ||
		asked[10] != "group 1 add [] learn [] promote [4] remove [1] readdress []" ||
		!slices.Contains(asked, "group 7 add [4] learn [] promote [] remove [1] readdress []") {
		t.Errorf("changes: %s", strings.Join(asked, "\n"))
	}
	if !strings.HasSuffix(r.stdout, "and 2 other groups\n") {
		t.Errorf("replace prints %q", r.stdout)
	}
	for g := range uint64(10) {
		g++
		if got := f.voters(g); got != "[2 3 4]" {
			t.Errorf("the voters of group %d are %s", g, got)
		}
	}
	expect(t, 0, "member", "remove", "4", "--group=5", "--admin="+f.address(2))
	if asked = f.changes(); len(asked) != 1 || f.voters(5) != "[2 3]" {
		t.Errorf("changes: %s", strings.Join(asked, "\n"))
	}
}

// What passes is tried again: another change, an election, a node that goes away.
func TestChangesAreTriedAgain(t *testing.T) {
	t.Parallel()
	for name, disturb := range map[string]func(attempt int) (*admin.Error, bool, bool){
		"another change is under way": func(attempt int) (*admin.Error, bool, bool) {
			if attempt < 3 {
				return &admin.Error{Message: "wait", Kind: admin.KindPending, Outcome: admin.NotDone}, false,
					false
			}
			return nil, false, false
		},
		"the connection ends, and nothing was done": func(attempt int) (*admin.Error, bool, bool) {
			return nil, attempt < 3, false
		},
		"the connection ends, and it was done": func(attempt int) (*admin.Error, bool, bool) {
			return nil, attempt == 1, true
		},
	} {
		f := newFake(t, 3, 1)
		four := f.add(t, 4, admin.StateWaiting)
		attempt := 0
		f.disturb(func(string) *admin.Error {
			attempt++
			e, _, _ := disturb(attempt)
			return e
		}, func(string) (bool, bool) {
			_, cut, done := disturb(attempt)
			return cut, done
		})
		expect(t, 0, "member", "replace", "2="+four.self.Admin, "--admin="+f.address(1))
		if got := f.voters(1); got != "[1 3 4]" {
			t.Errorf("%s: the voters are %s", name, got)
		}
	}
}

func TestChangesThatFail(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	f := newFake(t, 3, 1)
	one := "--admin=" + f.address(1)
	four := f.add(t, 4, admin.StateWaiting)
	stranger := newFake(t, 1, 1)
	stranger.set(func() { stranger.cluster = "another" })
	refused, removed := f.add(t, 3, admin.StateRefused), f.add(t, 8, admin.StateRemoved)
	f.set(func() { refused.reason, removed.reason = "another directory", "was removed" })
	f.disturb(func(string) *admin.Error {
		return &admin.Error{Message: "never like this", Kind: admin.KindInvalid, Outcome: admin.NotDone}
	}, nil)
	for _, test := range []struct {
		code int
		say  string
		args []string
	}{
		{1, "never like this", []string{"member", "add", four.self.Admin, one}},
		{1, "another directory", []string{"member", "add", refused.self.Admin, one}},
		{1, "restart it with an empty data directory", []string{"member", "add", removed.self.Admin, one}},
		{1, `from cluster "another", not "test"; start it with the cluster file of this`,
			[]string{"member", "add", stranger.address(1), one}},
		{1, "cannot remove all voters", []string{"member", "remove", "1", "2", "3", one}},
		{1, "no group has", []string{"member", "promote", "9", one}},
		{1, "no group has", []string{"member", "replace", "9=" + four.self.Admin, one}},
		{1, "is member 1 and still has its log", []string{"member", "replace", "1=" + f.address(1), one}},
		{1, "is already member 1", []string{"member", "replace", "3=" + f.address(1), one}},
		{1, "no member is reachable", []string{"member", "remove", "1", "--admin=127.0.0.1:1"}},
		{1, "group 9 is not running on any reachable member", []string{"member", "list", "--group=9", one}},
		{1, "group 9 is not running on any reachable member", []string{"bench", "--group=9", one}},
		{2, "want host:port", []string{"member", "add", "4", one}},
		{1, "see connect group list", []string{"status", "--group=9", one}},
		{2, "want a group ID", []string{"group", "create", "0", one}},
		{2, "want a member ID", []string{"member", "remove", "one", one}},
		{2, "below 2^62", []string{"member", "remove", "4611686018427387904", one}},
		{2, "such as 3=127.0.0.1:7204", []string{"member", "replace", "3", one}},
		{2, "at least 1 arg", []string{"member", "remove", one}},
		{2, "unknown command", []string{"member", "frobnicate"}},
		{2, "--timeout 0s", []string{"member", "list", "--timeout=0s", one}},
		{2, "--admin HOST:PORT", []string{"member", "list"}},
	} {
		if r := expect(t, test.code, test.args...); !strings.Contains(r.stderr, test.say) {
			t.Errorf("connect %s says %q, want %q", strings.Join(test.args, " "), r.stderr, test.say)
		}
	}
	for command, say := range map[string]string{"add": "start it with join = true", "readdress": "start it with its existing data directory"} {
		r := connectUntilSaid(t, "waiting for the node", "member", command, porttest.Address(t), one)
		if r.code != 1 || !strings.Contains(r.stderr, say) {
			t.Errorf("member %s of a node that does not run: exit code %d; it says %q, want %q", command, r.code, r.stderr, say)
		}
	}
	// The leader has asked everybody for an election timeout: that is an answer.
	asked := 0
	f.disturb(func(string) *admin.Error {
		asked++
		return &admin.Error{Message: "silent: [2]", Kind: admin.KindNoQuorum, Outcome: admin.NotDone}
	}, nil)
	if r := expect(t, 1, "member", "remove", "3", one); asked != 1 ||
		!strings.Contains(r.stderr, "silent: [2]") {
		t.Errorf("asked %d times, and says %q", asked, r.stderr)
	}
}

// The time of a command is over while it asks. It says what it knows from before.
func TestChangesThatAreCutOff(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		code    int
		say     string
		args    []string
		disturb func(f *fake)
	}{
		{1, "not waiting to be added", []string{"member", "add"}, func(f *fake) {
			f.nodes[4].told = func() { f.silent.Store(true) }
		}},
		{1, "not done", []string{"member", "remove", "3"}, func(f *fake) {
			f.refuse = func(string) *admin.Error {
				f.silent.Store(true)
				return &admin.Error{Message: "wait", Kind: admin.KindPending, Outcome: admin.NotDone}
			}
		}},
		{3, "run the same command again", []string{"member", "remove", "3"}, func(f *fake) {
			f.cut = func(string) (bool, bool) { f.silent.Store(true); return true, false }
		}},
		{3, "partly done", []string{"member", "remove", "3"}, func(f *fake) { // after group 1, while it looks for other groups
			f.refuse = func(string) *admin.Error { f.silent.Store(true); return nil }
		}},
		{3, "outcome unknown", []string{"transfer", "3"}, func(f *fake) {
			f.cut = func(string) (bool, bool) { f.silent.Store(true); return true, false }
		}},
	} {
		f := newFake(t, 3, 1)
		four := f.add(t, 4, admin.StateServing)
		f.set(func() { test.disturb(f) })
		args := append(test.args, "--admin="+f.address(1))
		if test.args[1] == "add" {
			args = append(args, four.self.Admin)
		}
		r := connectUntil(t, f.unheard, args...)
		if r.code != test.code || !strings.Contains(r.stderr, test.say) {
			t.Errorf("connect %s: exit code %d, want %d; it says %q, want %q", strings.Join(args, " "), r.code,
				test.code, r.stderr, test.say)
		}
	}
}

// Where no voter stays the new one gets its vote before the old one leaves. A replacement that was cut off
// between the two goes on when it is asked for again.
func TestReplacementOfTheOnlyVoterGoesOn(t *testing.T) {
	t.Parallel()
	f := newFake(t, 2, 1)
	expect(t, 0, "member", "replace", "1="+f.address(2), "--admin="+f.address(2))
	if voters := f.voters(1); voters != "[2]" {
		t.Errorf("the voters are %s", voters)
	}
}

// A member leaves group 1 last. A replacement that was cut off just before that goes on.
func TestReplacementGoesOnWithItsLastStep(t *testing.T) {
	t.Parallel()
	f := newFake(t, 4, 1, 2)
	f.set(func() { f.groups[2].Voters = slices.Delete(f.groups[2].Voters, 2, 3) })
	expect(t, 0, "member", "replace", "3="+f.address(4), "--admin="+f.address(1))
	for group := range uint64(2) {
		if voters := f.voters(group + 1); voters != "[1 2 4]" {
			t.Errorf("the voters of group %d are %s", group+1, voters)
		}
	}
}

// A group that is created while a member is being replaced begins with both nodes. It does not keep a
// replacement that was cut off from going on.
func TestReplacementBesideANewGroupGoesOn(t *testing.T) {
	t.Parallel()
	f := newFake(t, 4, 1, 2, 3) // group 3 is the new one
	f.set(func() { f.groups[2].Voters = f.groups[2].Voters[:3] })
	expect(t, 0, "member", "replace", "3="+f.address(4), "--admin="+f.address(1))
	for group := range uint64(3) {
		if voters := f.voters(group + 1); voters != "[1 2 4]" {
			t.Errorf("the voters of group %d are %s", group+1, voters)
		}
	}
}

// A node that was removed and runs on knows neither who the members are now nor which groups were
// removed since; its answers do not count, and it is asked nothing.
func TestRemovedNodesAreNotGoneBy(t *testing.T) {
	t.Parallel()
	f := newFake(t, 4, 1, 2)
	forsaken := f.add(t, 9, admin.StateRemoved)
	f.set(func() {
		forsaken.reason = "node: removed"
		forsaken.own = map[uint64]*admin.Membership{
			1: {Group: 1, Version: 1, Voters: []admin.Member{f.nodes[1].self}},
			7: {Group: 7, Version: 1, Voters: []admin.Member{f.nodes[1].self}},
		}
		f.groups[1].Version = 2
	})
	both := "--admin=" + forsaken.self.Admin + "," + f.address(3)
	expect(t, 0, "member", "remove", "4", both)
	if one, two := f.voters(1), f.voters(2); one != "[1 2 3]" || two != "[1 2 3]" {
		t.Errorf("the voters are %s and %s", one, two)
	}
	if r := expect(t, 0, "group", "list", both); len(lines(r.stdout)) != 3 {
		t.Errorf("list prints %q", r.stdout)
	}
	only := "--admin=" + forsaken.self.Admin
	f.set(func() { forsaken.own = map[uint64]*admin.Membership{} })
	if r := expect(t, 1, "group", "list", only); !strings.Contains(r.stderr, "node: removed") {
		t.Errorf("list says %q", r.stderr)
	}
}

// The members that the command sees lack one of the two learners that it is to promote. The answer to its request has both.
func TestMemberThatWasNotSeenIsChangedToo(t *testing.T) {
	t.Parallel()
	f := newFake(t, 3, 1, 2)
	four, five := f.add(t, 4, admin.StateServing), f.add(t, 5, admin.StateServing)
	f.set(func() {
		f.groups[1].Learners = []admin.Member{four.self, five.self}
		f.groups[2].Learners = []admin.Member{four.self}
		f.refuse = func(what string) *admin.Error {
			if m := f.groups[2]; strings.HasPrefix(what, "group 2 ") && !isIn(m, 5) {
				m.Learners = append(m.Learners, five.self)
			}
			return nil
		}
	})
	expect(t, 0, "member", "promote", "4", "5", "--admin="+f.address(1))
	if voters := f.voters(2); voters != "[1 2 3 4 5]" {
		t.Errorf("the voters of group 2 are %s", voters)
	}
}

// A node that left the first group before the others still has the groups that were removed since, and
// the command does not wait for their answers.
func TestRemovedGroupsAreNotWaitedFor(t *testing.T) {
	t.Parallel()
	f := newFake(t, 3, 1, 2)
	early := f.add(t, 4, admin.StateRemoved)
	f.set(func() {
		f.leader = 0
		early.groups = 1
		early.own = map[uint64]*admin.Membership{
			7: {Group: 7, Version: 1, Voters: []admin.Member{f.nodes[1].self, early.self}},
		}
	})
	both := "--admin=" + early.self.Admin + "," + f.address(2)
	if r := connect(t, "group", "list", both); len(lines(r.stdout)) != 3 {
		t.Errorf("list prints %q", r.stdout)
	}
	expect(t, 0, "member", "remove", "3", "--timeout=1m", both) // else for ten, if it did wait
}

// A group that every member denies is a mistake, and no reason to wait.
func TestChangeOfNoGroup(t *testing.T) {
	t.Parallel()
	f := newFake(t, 3, 1)
	for want, args := range map[string][]string{
		"group 77: not running on any member": {"member", "remove", "3", "--group=77"},
		"see connect group list":              {"group", "remove", "77"},
	} {
		if r := expect(t, 1, append(args, "--admin="+f.address(1))...); !strings.Contains(r.stderr, want) {
			t.Errorf("connect %s says %q, want %q", strings.Join(args, " "), r.stderr, want)
		}
	}
}

// A node that joined another group before the first one would never answer for it, and the command would wait until its timeout.
func TestANodeJoinsTheFirstGroupFirst(t *testing.T) {
	t.Parallel()
	f := newFake(t, 3, 1, 2)
	four := f.add(t, 4, admin.StateWaiting).self.Admin
	for _, args := range [][]string{{"add", four}, {"replace", "3=" + four}} {
		r := expect(t, 1, append([]string{"member", "--group=2", "--admin=" + f.address(1)}, args...)...)
		if !strings.Contains(r.stderr, "node 4 must be a member of group 1") ||
			strings.Contains(r.stderr, "nothing was changed") { // nodes that came earlier may have been added
			t.Errorf("%v prints %q", args, r.stderr)
		}
	}
	expect(t, 0, "member", "add", four, "--group=1", "--admin="+f.address(1))
	expect(t, 0, "member", "add", four, "--group=2", "--admin="+f.address(1))
}

// wrongPort ends each connection, as the port for other members does.
type wrongPort struct {
	address string
	tried   chan struct{} // closed at the fourth connection, or when the test ends
}

func newWrongPort(t *testing.T) wrongPort {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })
	p := wrongPort{listener.Addr().String(), make(chan struct{})}
	tried := sync.OnceFunc(func() { close(p.tried) })
	go func() {
		defer tried()
		for tries := 1; ; tries++ {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			_, _ = conn.Read(make([]byte, 1))
			_ = conn.(*net.TCPConn).SetLinger(0) // a reset, because not all was read
			_ = conn.Close()
			if tries == 4 {
				tried()
			}
		}
	}()
	return p
}

// Something else listens where the node is expected. That is told once, not at each try.
func TestWaitingForAWrongPortIsToldOnce(t *testing.T) {
	t.Parallel()
	f, port := newFake(t, 3, 1), newWrongPort(t)
	r := connectUntil(t, port.tried, "member", "add", port.address, "--admin", f.address(1))
	if n := strings.Count(r.stderr, "waiting for the node"); n != 1 || r.code != 1 {
		t.Errorf("exit code %d, and it is told %d times: %s", r.code, n, r.stderr)
	}
}
