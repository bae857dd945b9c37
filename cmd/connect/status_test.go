package main_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/porttest"
	"github.com/connectraft/connect/internal/test/proctest"
)

// row is what the tests read of a line of status --json.
type row struct {
	ID            uint64
	Admin, Role   string
	Term, Leader  uint64
	Commit        uint64
	Applied, Lag  uint64
	LogBytes      int64  `json:"log_bytes"`
	SnapshotIndex uint64 `json:"snapshot_index"`
	SnapshotBytes int64  `json:"snapshot_bytes"`
	Healthy       bool
	Error         string
}

func rows(t testing.TB, text string) []row {
	t.Helper()
	var rows []row
	for _, line := range lines(text) {
		rows = append(rows, decode[row](t, line))
	}
	return rows
}

// Members of the generation before a recovery still run, next to the recovered cluster.
func TestStatusTellsGenerations(t *testing.T) {
	t.Parallel()
	f := newFake(t, 3, 1, 2)
	if out := expect(t, 0, "status", "--admin="+f.address(1)).stdout; strings.Contains(out, "generation") {
		t.Errorf("generation zero is shown: %q", out)
	}
	f.set(func() { f.nodes[1].generation, f.nodes[2].generation = "20261222063105-00ff", "20261222063105-00ff" })
	out := lines(expect(t, 0, "status", "--admin="+f.address(1)).stdout)
	want := []string{"generation 0: members 3", "generation 20261222063105-00ff: members 1 2"}
	if len(out) != 6 || !slices.Equal(out[4:], want) {
		t.Errorf("status prints %q", out)
	}
}

// One member is asked and names the others.
func TestStatusOfAllMembers(t *testing.T) {
	t.Parallel()
	f := newFake(t, 3, 1, 2)
	one := "--admin=" + f.address(1)
	got := rows(t, expect(t, 0, "status", "--json", one).stdout)
	want := []row{
		{1, f.address(1), "leader", 7, 1, 12, 11, 1, 2048, 5, 1024, true, ""},
		{2, f.address(2), "follower", 7, 1, 12, 10, 2, 2048, 5, 1024, true, ""},
		{3, f.address(3), "follower", 7, 1, 12, 9, 3, 2048, 5, 1024, true, ""},
	}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("status gives\n%v, want\n%v", got, want)
	}
	text := lines(expect(t, 0, "status", one).stdout)
	if len(text) != 4 || !strings.HasPrefix(text[1],
		"1   leader    7     1       12      11       1    2.0 KiB  1.0 KiB at 5  127.") {
		t.Errorf("status prints %q", text)
	}
	// A node that waits, or was removed, is shown and does not count.
	four := f.add(t, 4, admin.StateWaiting)
	got = rows(t, expect(t, 0, "status", "--json", one+","+four.self.Admin).stdout)
	if len(got) != 4 || got[3].Role != "waiting" {
		t.Errorf("status gives %v", got)
	}
	f.set(func() { f.nodes[3].reason = "catching up" })
	r := expect(t, 1, "status", one)
	if !strings.Contains(r.stderr, "the cluster is available, but 1 of 3 members are not healthy") {
		t.Errorf("status says %q", r.stderr)
	}
	f.nodes[2].server.Close()
	got = rows(t, expect(t, 1, "status", "--json", one).stdout)
	if got[1].Role != "unreachable" || !strings.Contains(got[1].Error, "refused") {
		t.Errorf("status gives %v", got)
	}
	next := "connect status --wait --timeout 10m --admin " + f.address(1)
	if r := expect(t, 1, "status", one); !strings.Contains(r.stderr, next) {
		t.Errorf("status says %q, want %q", r.stderr, next)
	}
	f.set(func() { f.leader = 3 })
	r = expect(t, 1, "status", one)
	if !strings.Contains(r.stderr, "no leader is serving; 2 of 3 members are not healthy") {
		t.Errorf("status says %q", r.stderr)
	}
	expect(t, 1, "status", "--group=9", one)
}

// What is to be done next can be typed as it is printed.
func TestAdviceShowsTheSameToken(t *testing.T) {
	t.Parallel()
	f := newFake(t, 3, 1)
	f.nodes[3].server.Close()
	token := filepath.Join(t.TempDir(), "my token")
	if err := os.WriteFile(token, []byte("secret\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	r := expect(t, 1, "status", "--token-file", token, "--admin", f.address(2))
	want := "connect status --wait --timeout 10m --admin " + f.address(1) + " --token-file " + overview.ShellQuote(token) + "\n"
	if !strings.HasSuffix(r.stderr, want) {
		t.Errorf("status says %q, want %q at the end", r.stderr, want)
	}
}

// A panic may quote what a client has sent. It stays text in its column, and does nothing to the terminal.
func TestTextOfOthersStaysInItsLine(t *testing.T) {
	t.Parallel()
	f := newFake(t, 3, 1)
	f.set(func() { f.nodes[2].reason = "panic: bad \"a\tb\n9  leader\x1b[2Jé\"" })
	r := expect(t, 1, "status", "--admin="+f.address(1))
	if text := lines(r.stdout); len(text) != 4 || !strings.HasSuffix(text[2], `panic: bad "a\tb\n9  leader\x1b[2Jé"`) {
		t.Errorf("status prints %q", r.stdout)
	}
}

// A member is being sent a snapshot, and tells that too.
func TestStatusOfTransfers(t *testing.T) {
	t.Parallel()
	f := newFake(t, 3, 1)
	f.set(func() {
		f.transfers = []admin.SnapshotTransfer{{Peer: 2, Index: 9, Done: 1 << 20, Bytes: 2 << 20},
			{Peer: 3, Index: 5, Sending: true, Done: 1 << 20, Bytes: 4 << 20}}
	})
	text := lines(expect(t, 0, "status", "--admin="+f.address(1)).stdout)
	if want := "node 1 is sending node 3 the snapshot at index 5: 1.0 MiB of 4.0 MiB (25 %)"; len(text) != 5 || text[4] != want {
		t.Errorf("status prints %q, want %q at the end", text, want)
	}
	f.set(func() {
		f.transfers = []admin.SnapshotTransfer{{Peer: 3, Sending: true, Bytes: 4 << 20, Rate: 1 << 10}}
	})
	out := expect(t, 0, "status", "--admin="+f.address(1)).stdout
	if want := "snapshot.rate is 1.0 KiB per second, so at least 1h8m16s"; !strings.Contains(out, want) {
		t.Errorf("status prints %q, want %q", out, want)
	}
}

// A rolling restart stops at members that differ, unless it brings the correction. It still waits for a member that does not serve.
func TestStatusOfMembersThatMayDiffer(t *testing.T) {
	t.Parallel()
	f := newFake(t, 3, 1)
	f.set(func() {
		f.nodes[3].differ = []admin.Difference{{Member: 1, What: "the state"}, {Member: 2, What: "the state"}}
	})
	one := "--admin=" + f.address(1)
	if r := expect(t, 1, "status", "--wait", one); !strings.Contains(r.stderr, "--may-differ") {
		t.Errorf("status says %q", r.stderr)
	}
	if r := expect(t, 0, "status", "--wait", "--may-differ", one); !strings.Contains(r.stdout, "diverged from members 1 2") {
		t.Errorf("status prints %q", r.stdout)
	}
	f.set(func() { f.nodes[3].reason = "catching up" })
	expect(t, 1, "status", "--may-differ", one)
}

// A rolling restart must not continue before the restarted member has been compared.
func TestStatusWaitsForTheFirstComparison(t *testing.T) {
	t.Parallel()
	f := newFake(t, 3, 1)
	f.set(func() { f.nodes[3].comparing = true })
	one := "--admin=" + f.address(1)
	for _, args := range [][]string{{"status", one}, {"status", "--wait", "--may-differ", one}} {
		if r := expect(t, 0, args...); strings.Contains(r.stderr, "waiting") {
			t.Errorf("%q: %s", args, r.stderr)
		}
	}

	f.set(func() {
		surveys := 0
		f.nodes[3].told = func() {
			if surveys++; surveys == 2 {
				f.nodes[3].comparing, f.nodes[3].differ = false, []admin.Difference{{Member: 1, What: "the state"}}
			}
		}
	})
	if r := expect(t, 1, "status", "--wait", one); !strings.Contains(r.stderr, "has not been compared") {
		t.Errorf("status did not wait: %s", r.stderr)
	}
}

func TestStatusPassesIfTheTimeoutEndsTheFirstComparison(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	f := newFake(t, 3, 1)
	f.set(func() { f.nodes[3].comparing = true })
	expect(t, 0, "status", "--wait", "--timeout=5s", "--admin="+f.address(1))
}

// If every leader becomes slow, the remedy is a rolling restart onto stronger machines. So the slow leader must not stop one.
func TestStatusDoesNotWaitForASlowLeader(t *testing.T) {
	t.Parallel()
	f := newFake(t, 3, 1)
	f.set(func() { f.nodes[1].slow = &admin.Slow{Cause: "processor", Seconds: 0.04, Leads: true, Stays: true} })
	one := "--admin=" + f.address(1)
	expect(t, 1, "status", one)
	r := expect(t, 0, "status", "--wait", one)
	if !strings.Contains(r.stdout, "slow: CPU scheduling delay is 40ms") || !strings.Contains(r.stderr, "connect drain 1") ||
		strings.Contains(r.stderr, "healthy") {
		t.Errorf("status prints %q, and says %q", r.stdout, r.stderr)
	}
	f.set(func() {
		f.nodes[3].differ = []admin.Difference{{Member: 1, What: "the state"}, {Member: 2, What: "the state"}}
	})
	expect(t, 1, "status", "--wait", one)
	expect(t, 0, "status", "--wait", "--may-differ", one)
}

func TestStatusWaits(t *testing.T) {
	t.Parallel()
	f := newFake(t, 3, 1)
	f.set(func() { f.nodes[2].reason = "catching up" })
	one := "--admin=" + f.address(1)
	expect(t, 1, "status", "--wait", "--timeout=1s", one)
	f.set(func() { f.nodes[2].told = func() { f.nodes[2].reason = "" } })
	r := expect(t, 0, "status", "--wait", one)
	if strings.Count(r.stderr, "waiting: the cluster is available") != 1 {
		t.Errorf("status says %q", r.stderr)
	}
}

func TestStatusOfStrangers(t *testing.T) {
	t.Parallel()
	listener := func(code int, body string) string {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(code)
			fmt.Fprint(w, body)
		}))
		t.Cleanup(s.Close)
		return strings.TrimPrefix(s.URL, "http://")
	}
	silent := porttest.Address(t)
	all := []string{silent, listener(500, ""), listener(200, "<html>"), listener(200, "{}")}
	got := rows(t, expect(t, 1, "status", "--json", "--admin", strings.Join(all, ",")).stdout)
	for i, want := range []string{"refused", "500", "not valid JSON", "invalid status"} {
		if len(got) != 4 || got[i].Role != "unreachable" || !strings.Contains(got[i].Error, want) {
			t.Errorf("status gives %v, want %q", got, want)
		}
	}
}

// TestStatusOfCluster runs real nodes, and looks at their logs meanwhile.
func TestStatusOfCluster(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	c := proctest.New(t, proctest.Build(t, "../../example/counter"), 3, "")
	file := filepath.Join(c.Dir, "cluster.toml")
	c.StartAll()
	c.Ready()
	r := expect(t, 0, "status", "--wait", "-config", file)
	if strings.Count(r.stdout, " follower ") != 2 || strings.Count(r.stdout, " leader ") != 1 {
		t.Errorf("status prints %q", r.stdout)
	}
	expect(t, 0, "status", "--wait", "--admin", c.Nodes[1].Admin)
	for _, n := range c.Nodes {
		expect(t, 0, "wal", "verify", n.Dir)
	}
	c.Kill(c.Nodes[0])
	c.Kill(c.Nodes[1])
	c.Await("status says that there is no leader", func() bool {
		r := connect(t, "status", "-config", file)
		return r.code == 1 && strings.Count(r.stdout, "unreachable") == 2 &&
			strings.Contains(r.stderr, "no leader is serving")
	})
	for _, n := range c.Nodes {
		if r := decode[report](t, expect(t, 0, "wal", "stat", "--json", n.Dir).stdout); r.NodeID != n.ID {
			t.Errorf("the log of node %d is that of node %d", n.ID, r.NodeID)
		}
	}
	// Whoever answers at an address that the file gives to another member is told from it.
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	swapped := filepath.Join(c.Dir, "swapped.toml")
	first, third := c.Nodes[0].Admin, c.Nodes[2].Admin
	wrong := strings.NewReplacer(third, first, first, third).Replace(string(text))
	if err := os.WriteFile(swapped, []byte(wrong), 0o600); err != nil {
		t.Fatal(err)
	}
	r = expect(t, 1, "status", "--config", swapped)
	if !strings.Contains(r.stdout, "response is from member 3") {
		t.Errorf("status prints %q", r.stdout)
	}
}

// A member counts also when another node has its address, such as the one that is to replace it.
func TestStatusMissesNobody(t *testing.T) {
	t.Parallel()
	f := newFake(t, 3, 1)
	four := f.add(t, 4, admin.StateWaiting)
	f.set(func() { f.groups[1].Voters[2].Admin = four.self.Admin })
	got := rows(t, expect(t, 1, "status", "--json", "--admin="+f.address(1)+","+four.self.Admin).stdout)
	if len(got) != 4 || got[2].ID != 3 || got[2].Role != "unreachable" || got[3].Role != "waiting" {
		t.Errorf("status gives %v", got)
	}
}

// A leader whose disk is full takes no commands, and a follower falls behind.
func TestStatusTellsFullDisks(t *testing.T) {
	t.Parallel()
	f := newFake(t, 3, 1)
	f.set(func() { f.nodes[2].full = true })
	r := expect(t, 1, "status", "--admin="+f.address(1))
	if !strings.Contains(r.stdout, "the disk is full") || !strings.Contains(r.stderr, "1 of 3") {
		t.Errorf("status says %q, %q", r.stdout, r.stderr)
	}
	f.set(func() { f.nodes[2].full, f.nodes[1].full = false, true })
	if r := expect(t, 1, "status", "--admin="+f.address(1)); !strings.Contains(r.stderr, "the leader is rejecting some or all writes") {
		t.Errorf("status says %q", r.stderr)
	}
}

// An interrupted command must not report the members as dead, or advise to replace them.
func TestStatusThatIsInterrupted(t *testing.T) {
	t.Parallel()
	for _, args := range [][]string{{"status"}, {"member", "list"}} {
		f := newFake(t, 1, 1)
		f.silent.Store(true)
		r := connectUntil(t, f.unheard, append(args, "--admin="+f.address(1))...)
		if r.code != 1 || r.stdout != "" || !strings.HasSuffix(r.stderr, ": interrupted before all members responded\n") {
			t.Errorf("%q: exit code %d; it prints %q and says %q", args, r.code, r.stdout, r.stderr)
		}
	}
}
