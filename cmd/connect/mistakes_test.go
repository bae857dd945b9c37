package main_test

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/test/porttest"
	"github.com/connectraft/connect/internal/test/proctest"
)

// connectUntilSaid runs the program and interrupts it when its stderr has a word.
func connectUntilSaid(t *testing.T, word string, args ...string) result {
	t.Helper()
	cmd := exec.Command(proctest.Self(t), args...)
	var stdout, said bytes.Buffer
	cmd.Stdout, cmd.Dir = &stdout, t.TempDir()
	stderr, err := cmd.StderrPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	for more := make([]byte, 4<<10); err == nil && !strings.Contains(said.String(), word); {
		var n int
		n, err = stderr.Read(more)
		said.Write(more[:n])
	}
	_ = cmd.Process.Signal(os.Interrupt) // it may have ended by itself
	if _, err := io.Copy(&said, stderr); err != nil {
		t.Fatal(err)
	}
	return result{proctest.ExitCode(cmd.Wait()), stdout.String(), said.String()}
}

// What leaves so few voters that the next failure takes the service, or the data, away has to be confirmed.
func TestRemovalThatLeavesFewVoters(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		size   int
		remove []string
		say    string // "" = it is done without a question
	}{
		{3, []string{"3"}, ""},
		{5, []string{"4", "5"}, ""},
		{3, []string{"1", "3"}, "only member 2 would remain"},
		{2, []string{"1"}, ""},
		{5, []string{"1", "2", "3"}, "fewer than half would remain (only members 4 5)"},
		{6, []string{"1", "2", "3"}, ""}, // after as many were added
	} {
		f := newFake(t, test.size, 1, 2)
		args := append(append([]string{"member", "remove"}, test.remove...), "--admin="+f.address(2))
		if test.say == "" {
			expect(t, 0, args...)
			continue
		}
		r := expect(t, 1, args...)
		if asked := f.changes(); len(asked) != 0 || !strings.Contains(r.stderr, test.say) ||
			!strings.Contains(r.stderr, "--force") {
			t.Errorf("%d voters without %s: it says %q, want %q, and asks for %q", test.size, test.remove, r.stderr,
				test.say, asked)
		}
		expect(t, 0, append(args, "--force")...)
		if left := test.size - len(test.remove); len(strings.Fields(f.voters(2))) != left {
			t.Errorf("the voters of group 2 are %s, want %d", f.voters(2), left)
		}
	}
}

// An id that no member ever had is a mistake, and nothing is done; one that was removed is so already.
func TestChangeOfMembersThatNeverWere(t *testing.T) {
	t.Parallel()
	f := newFake(t, 4, 1, 2)
	five := f.add(t, 5, admin.StateWaiting)
	one := "--admin=" + f.address(1)
	for _, args := range [][]string{
		{"member", "remove", "99"},
		{"member", "remove", "4", "99"},
		{"member", "remove", "99", "--group=2"},
		{"member", "promote", "99"},
		{"member", "replace", "99=" + five.self.Admin},
	} {
		r := expect(t, 1, append(args, one)...)
		if asked := f.changes(); len(asked) != 0 || !strings.Contains(r.stderr, "member 99; the members are 1 2 3 4") {
			t.Errorf("connect %s says %q, and asks for %q", strings.Join(args, " "), r.stderr, asked)
		}
	}
	expect(t, 0, "member", "remove", "4", "4", one) // twice is once
	if r := expect(t, 0, "member", "remove", "4", one); !strings.Contains(r.stderr, "already in the requested state") {
		t.Errorf("remove says %q the second time", r.stderr)
	}
}

// What is wrong in itself is said before anybody is asked, and has its own exit code.
func TestWrongArgumentsOfChanges(t *testing.T) {
	t.Parallel()
	for want, calls := range map[string][][]string{
		"may appear only once": {{"replace", "2=a:1", "2=b:1"}, {"replace", "2=a:1", "3=a:1"}},
		"want host:port":       {{"add", "a:1", "b"}, {"readdress", "b"}},
		"want a member ID":     {{"remove", "3", "0"}, {"promote", "x"}, {"replace", "x=a:1"}},
	} {
		for _, args := range calls {
			r := expect(t, 2, append(append([]string{"member"}, args...), "--admin=127.0.0.1:1")...)
			if !strings.Contains(r.stderr, want) {
				t.Errorf("member %s says %q, want %q", args, r.stderr, want)
			}
		}
	}
}

// The only voter has no member to hand over to.
func TestDrainOfTheOnlyVoter(t *testing.T) {
	t.Parallel()
	f := newFake(t, 1, 1)
	r := expect(t, 1, "drain", "1", "--admin="+f.address(1))
	if asked := f.changes(); len(asked) != 0 || !strings.Contains(r.stderr, "the only voter") {
		t.Errorf("drain says %q, and asks for %q", r.stderr, asked)
	}
}

// Without a majority nothing can be changed, however often it is asked for: which members are missing is said at
// once, and that their directories are what brings the service back.
func TestLostMajorityIsNamed(t *testing.T) {
	t.Parallel()
	f := newFake(t, 3, 1, 2)
	four := f.add(t, 4, admin.StateWaiting)
	f.set(func() { f.leader = 0 })
	f.nodes[2].server.Close()
	f.nodes[3].server.Close()
	for _, args := range [][]string{
		{"member", "replace", "2=" + four.self.Admin},
		{"member", "add", four.self.Admin},
		{"member", "remove", "3", "--group=2"},
		{"transfer", "1"},
		{"group", "create", "7"},
	} {
		r := connectUntilSaid(t, "A lost majority", append(args, "--admin="+f.address(1))...)
		if r.code != 1 || len(f.changes()) != 0 || !strings.Contains(r.stderr, "available: 1;") ||
			!strings.Contains(r.stderr, "member 3 at "+f.address(3)) {
			t.Errorf("connect %s: exit code %d, and it says %q", strings.Join(args, " "), r.code, r.stderr)
		}
	}
}

// Members that the operator cannot reach are none that the leader cannot reach: they may have moved.
func TestChangeBesideMembersOutOfReach(t *testing.T) {
	t.Parallel()
	f := newFake(t, 3, 1, 2)
	four := f.add(t, 4, admin.StateWaiting)
	f.set(func() { f.leader = 3 })
	f.nodes[2].server.Close()
	f.nodes[3].server.Close()
	expect(t, 0, "member", "replace", "2="+four.self.Admin, "--admin="+f.address(1))
	if one, two := f.voters(1), f.voters(2); one != "[1 3 4]" || two != "[1 3 4]" {
		t.Errorf("the voters are %s and %s", one, two)
	}
}

// A node that does not come keeps no other one from being added.
func TestAdditionGoesOnWithoutNodesThatDoNotCome(t *testing.T) {
	t.Parallel()
	f := newFake(t, 3, 1)
	four := f.add(t, 4, admin.StateWaiting)
	other := httptest.NewServer(http.NotFoundHandler()) // another program has the port
	defer other.Close()
	address := strings.TrimPrefix(other.URL, "http://")
	// The interrupt must follow the complete addition, which the command reports on standard output.
	cmd := exec.CommandContext(t.Context(), proctest.Self(t), "member", "add", address, four.self.Admin, "--admin="+f.address(1))
	var stderr bytes.Buffer
	cmd.Stderr, cmd.Dir = &stderr, t.TempDir()
	stdout, err := cmd.StdoutPipe()
	must(err)
	must(cmd.Start())
	line, _ := proctest.Lines(stdout)()
	_ = cmd.Process.Signal(os.Interrupt) // it may have failed
	r := result{proctest.ExitCode(cmd.Wait()), line, stderr.String()}
	if r.code != 1 || f.voters(1) != "[1 2 3 4]" || !strings.Contains(r.stderr, "waiting for the node at "+address) {
		t.Errorf("exit code %d, the voters are %s, and it says %q", r.code, f.voters(1), r.stderr)
	}
}

// What is waited for is told once, also when it is several things.
func TestWaitingForSeveralNodesIsToldOnce(t *testing.T) {
	t.Parallel()
	f := newFake(t, 3, 1)
	first, second := newWrongPort(t), newWrongPort(t)
	over := make(chan struct{})
	go func() {
		<-first.tried
		<-second.tried
		close(over)
	}()
	r := connectUntil(t, over, "member", "add", first.address, second.address, "--admin="+f.address(1))
	if r.code != 1 {
		t.Errorf("exit code %d, want 1", r.code)
	}
	for _, node := range []string{first.address + ": ", second.address + ": "} {
		if n := strings.Count(r.stderr, "waiting for the node at "+node); n != 1 {
			t.Errorf("%d lines about the node at %s\n%s", n, node, r.stderr)
		}
	}
}

// A node that is not a member yet names those in its file. One that names no member cannot be asked for a change.
func TestAskingANodeThatIsNoMember(t *testing.T) {
	t.Parallel()
	f := newFake(t, 3, 1)
	four, five := f.add(t, 4, admin.StateWaiting), f.add(t, 5, admin.StateWaiting)
	f.set(func() { four.reason = "waits to be added" })
	args := []string{"member", "add", four.self.Admin, five.self.Admin, "--admin=" + four.self.Admin}
	r := expect(t, 1, args...)
	if !strings.Contains(r.stderr, "specify a running member with --admin") || !strings.Contains(r.stderr, "waits to be added") {
		t.Errorf("it says %q", r.stderr)
	}
	f.set(func() { four.file = []admin.Member{f.nodes[2].self, four.self} })
	expect(t, 0, args...)
	if f.voters(1) != "[1 2 3 4 5]" {
		t.Errorf("the voters are %s", f.voters(1))
	}
}

// What takes the place of a learner learns, and gets no vote.
func TestReplacementOfALearnerLearns(t *testing.T) {
	t.Parallel()
	f := newFake(t, 3, 1)
	four, five := f.add(t, 4, admin.StateWaiting), f.add(t, 5, admin.StateWaiting)
	one := "--admin=" + f.address(1)
	expect(t, 0, "member", "add", "--learner", four.self.Admin, one)
	if r := expect(t, 0, "member", "replace", "4="+five.self.Admin, one); r.stdout !=
		"group 1: voters 1 2 3, learners 5\n" {
		t.Errorf("replace prints %q", r.stdout)
	}
}

// TestDeniedChangeIsNotRepeated checks that a command without the permission fails at once, without a retry.
func TestDeniedChangeIsNotRepeated(t *testing.T) {
	t.Parallel()
	for _, args := range [][]string{{"transfer", "2"}, {"group", "create", "7"}, {"group", "remove", "2"},
		{"member", "remove", "3"}} {
		f := newFake(t, 3, 1, 2)
		asked, again := 0, make(chan struct{})
		f.disturb(func(string) *admin.Error {
			if asked++; asked == 2 {
				close(again)
			}
			return &admin.Error{Message: "NOPERM", Kind: admin.KindDenied, Outcome: admin.NotDone}
		}, nil)
		if r := connectUntil(t, again, append(args, "--admin="+f.address(1))...); r.code != 1 {
			t.Errorf("connect %s: exit code %d, want 1: %s", strings.Join(args, " "), r.code, r.stderr)
		}
		f.set(func() {
			if asked != 1 {
				t.Errorf("connect %s asked %d times", strings.Join(args, " "), asked)
			}
		})
	}
}

// --keep 1m may be meant as a month.
func TestFollowRejectsAPeriodBelowTheInterval(t *testing.T) {
	t.Parallel()
	r := connectUntilSaid(t, "full backup", "backup", "--follow="+t.TempDir(), "--keep=1m", "--admin="+newFake(t, 1, 1).address(1))
	if !strings.Contains(r.stderr, "shorter than --whole 1h") {
		t.Errorf("--keep 1m was not rejected: %s", r.stderr)
	}
}

// TestFollowWantsTimeBetweenWholeBackups rejects a zero interval, with which a member would write snapshots without a pause.
func TestFollowWantsTimeBetweenWholeBackups(t *testing.T) {
	t.Parallel()
	for _, every := range []string{"0s", "-1h"} {
		r := connectUntilSaid(t, "full backup", "backup", "--follow=backups", "--whole="+every, "--admin="+newFake(t, 1, 1).address(1))
		if !strings.Contains(r.stderr, "want a positive duration") {
			t.Errorf("--whole %s: %s", every, r.stderr)
		}
	}
}

// A command with an id that no member has changes nothing. If no member answers, the command reports that instead.
func TestUnknownMembers(t *testing.T) {
	t.Parallel()
	f := newFake(t, 3, 1)
	for _, args := range [][]string{{"snapshot", "1", "9"}, {"drain", "9"}, {"log", "level", "debug", "1", "9"}} {
		r := expect(t, 1, append(args, "--admin="+f.address(1))...)
		if !strings.Contains(r.stderr, "there is no member 9") || r.stdout != "" {
			t.Errorf("%q prints %q and says %q", args, r.stdout, r.stderr)
		}
		r = expect(t, 1, append(args, "--admin="+porttest.Address(t))...)
		if !strings.Contains(r.stderr, "no member is reachable") {
			t.Errorf("%q says %q where no member answers", args, r.stderr)
		}
	}
}
