package main_test

import (
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/connectraft/connect/internal/operate/backup"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/porttest"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/waittest"
)

const laterGeneration = "20261222081500-0123456789abcdef"

// advertise replaces the admin addresses in the membership. The nodes still listen at f.address.
func (f *fake) advertise(address func(id uint64) string) {
	f.set(func() {
		for i, m := range f.groups[1].Voters {
			f.groups[1].Voters[i].Admin = address(m.ID)
		}
	})
}

// twoClusters returns two clusters of one name. The addresses that the first one advertises lead to the second one.
func twoClusters(t *testing.T, otherGeneration string) (own, other *fake) {
	own, other = newFake(t, 3, 1), newFake(t, 3, 1)
	own.advertise(other.address)
	own.set(func() { own.uuid = "own" })
	other.set(func() {
		other.uuid, other.groups[1].Version = "other", 9
		for _, n := range other.nodes {
			n.generation = otherGeneration
		}
	})
	return own, other
}

func TestCommandsIgnoreAnotherCluster(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"other name", "same name", "restored copy", "starts late"} {
		t.Run(kind, func(t *testing.T) {
			own, other := twoClusters(t, map[string]string{"restored copy": laterGeneration}[kind])
			other.set(func() {
				if kind == "other name" {
					other.cluster = "other"
				}
				if drops := 6; kind == "starts late" { // the first survey tries each address twice
					other.drop = func(string) bool { drops--; return drops >= 0 }
				}
			})

			tunnel := "--admin=" + own.address(2)
			expect(t, 0, "member", "remove", "3", tunnel)
			expect(t, 1, "drain", "1", tunnel)
			if r := expect(t, 1, "bench", tunnel); !strings.Contains(r.stderr, "leads to this cluster") {
				t.Errorf("bench: %s", r.stderr)
			}
			if changes := other.changes(); len(changes) > 0 || own.voters(1) != "[1 2]" {
				t.Errorf("the named cluster has the voters %s, and the other one got %q", own.voters(1), changes)
			}
		})
	}
}

func TestCommandsFindTheLaterGeneration(t *testing.T) {
	t.Parallel()
	left, recovered := twoClusters(t, laterGeneration)
	left.set(func() { left.leader, left.nodes[3].reason = 0, "no leader" })
	expect(t, 1, "snapshot", "2", "--admin", left.address(3)) // a cluster that has merely lost its quorum

	left.set(func() { left.nodes[3].reason += "; node 2 has generation " + laterGeneration })
	r := expect(t, 0, "transfer", "2", "--admin", left.address(3))
	if changes := recovered.changes(); len(changes) != 1 || !strings.Contains(r.stderr, "earlier generation") {
		t.Errorf("the recovered cluster got %q; stderr: %s", changes, r.stderr)
	}
}

// The commands depend on the reason that a real node gives for not being ready.
func TestNodeLeftBehindLeadsToTheRecoveredCluster(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	c := proctest.New(t, proctest.Build(t, "../../example/counter"), 3, "")
	c.StartAll()
	c.Ready()
	for _, n := range c.Nodes {
		c.Kill(n)
	}
	left, recovered := c.Nodes[0], c.Nodes[1]
	expect(t, 0, "recover", "--apply", "--config", c.Config, recovered.Dir)
	c.Start(recovered)
	c.Start(left)

	c.Await("a command reaches member 2 through node 1", func() bool {
		return connect(t, "snapshot", "2", "--admin", left.Admin).code == 0
	})
}

func TestStatusSeesBothClusters(t *testing.T) {
	t.Parallel()
	own, other := twoClusters(t, laterGeneration)
	other.set(func() { other.leader = 2 })

	if r := expect(t, 1, "status", "--admin", own.address(1)); !strings.Contains(r.stderr, "split brain") {
		t.Errorf("status: %s", r.stderr)
	}
	tunnel := httptest.NewServer(own.nodes[1])
	defer tunnel.Close()
	if r := expect(t, 1, "status", "--admin", tunnel.Listener.Addr().String()); !strings.Contains(r.stderr, "is a tunnel") {
		t.Errorf("status through a tunnel: %s", r.stderr)
	}
}

func TestBackupSavesOnlyTheNamedCluster(t *testing.T) {
	t.Parallel()
	own, other := twoClusters(t, laterGeneration)
	var index atomic.Uint64 // it rises, or the second full backup would be skipped
	send := func(member uint64, w io.Writer) {
		if b, err := backup.NewWriter(w, backup.Header{Cluster: "test", Member: member}); err == nil {
			g := backup.Group{ID: 2, Position: backup.Position{Index: index.Add(1), Term: 1}}
			_, _ = b.Begin(g), b.Close() // the command may have exited
		}
	}
	own.set(func() { own.backup = send })
	other.set(func() { other.backup = func(uint64, io.Writer) { t.Error("the other cluster was asked for a backup") } })

	expect(t, 0, "backup", "--output", "saved", "--admin", own.address(1))

	// The first full backup discovers the advertised addresses, and the second one starts with them.
	dir := t.TempDir()
	follower := exec.Command(proctest.Self(t), "backup", "--follow", dir, "--whole", "1ms", "--keep", "1h",
		"--admin", own.address(1))
	must(follower.Start())
	t.Cleanup(func() { _, _ = follower.Process.Kill(), follower.Wait() })
	proctest.Within(t, waittest.Max, "there are two full backups", func() bool {
		full, _ := fs.Glob(os.DirFS(dir), "*.whole")
		return len(full) >= 2 || t.Failed()
	})
}

func TestOneForwardedPortIsNoOutage(t *testing.T) {
	t.Parallel()
	f, closed := newFake(t, 3, 1), porttest.Address(t)
	f.set(func() { f.uuid = "uuid" })
	f.advertise(func(uint64) string { return closed })

	tunnel := "--admin=" + f.address(2)
	for _, r := range []result{expect(t, 1, "status", tunnel), expect(t, 1, "group", "list", tunnel), expect(t, 0, "transfer", "3", tunnel)} {
		text := r.stdout + r.stderr
		if strings.Contains(text, "no leader") || strings.Contains(text, "quorum") || !strings.Contains(text, closed) {
			t.Errorf("want the unreachable address, and no outage: %s", text)
		}
	}
}

func TestRequestsForOneMemberBehindALoadBalancer(t *testing.T) {
	t.Parallel()
	f := newFake(t, 3, 1)
	balancer := func(pick func(*http.Request) uint64) string {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { f.nodes[pick(r)].ServeHTTP(w, r) }))
		t.Cleanup(s.Close)
		return "--admin=" + s.Listener.Addr().String()
	}
	var requests atomic.Uint64
	roundRobin := balancer(func(*http.Request) uint64 { return requests.Add(1)%3 + 1 })
	postsToMember2 := balancer(func(r *http.Request) uint64 { return map[string]uint64{"GET": 1, "POST": 2}[r.Method] })
	expectChanges := func(want ...string) {
		t.Helper()
		if got := f.changes(); !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}

	expect(t, 0, "drain", "1", postsToMember2) // at the member's own address
	expectChanges("drain of 1")

	f.advertise(func(uint64) string { return porttest.Address(t) })
	expect(t, 1, "drain", "1", postsToMember2)
	expectChanges()
	expect(t, 0, "snapshot", "1", "2", "3", roundRobin)
	expectChanges("snapshot of 1 at 1", "snapshot of 1 at 2", "snapshot of 1 at 3")
	requests.Store(0) // member 2 responds first
	if r := expect(t, 0, "drain", "1", roundRobin); strings.Contains(r.stderr, "quorum") {
		t.Errorf("drain in a healthy cluster: %s", r.stderr)
	}

	expect(t, 0, "log", "level", "debug", "3", roundRobin)
	f.set(func() {
		if got := fmt.Sprint(f.nodes[1].log.Level, ",", f.nodes[2].log.Level, ",", f.nodes[3].log.Level); got != ",,debug" {
			t.Errorf("the log levels are %q, want debug on member 3 only", got)
		}
	})
}
