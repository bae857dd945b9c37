package main_test

import (
	"bytes"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/example/seats/seats"
	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/internal/system/vfs"
	"github.com/connectraft/connect/internal/test/disktest"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/porttest"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/waittest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/wal"
)

// site is a cluster of real in-process servers, operated through the command line. It records all user-visible output.
type site struct {
	t        *testing.T
	dir      string
	head     string // the cluster file without its members
	members  map[uint64]string
	servers  map[uint64]*server.Server
	replicas []uint64 // IDs of the rejoined replicas found on disk
	seats    []string // the reserved seats
	// keepsDisks is set by a test in which no member rejoins.
	keepsDisks bool

	mu     sync.Mutex
	output bytes.Buffer
}

func newSite(t *testing.T, size uint64, replaceAfter string) *site {
	s := &site{t: t, dir: t.TempDir(), members: map[uint64]string{}, servers: map[uint64]*server.Server{}}
	s.head = fmt.Sprintf("[cluster]\nid = \"test\"\n[raft]\ntick = \"%v\"\nreplace_after = %q\nbalance = false\n"+
		"[log]\nsegment = \"2MiB\"\n", disktest.Tick(50*time.Millisecond), replaceAfter)
	for id := range size {
		s.addMember(id+1, "")
	}
	t.Cleanup(func() {
		for id := range s.servers {
			s.stop(id)
		}
		s.checkOutput()
	})
	return s
}

// addMember adds a member to the cluster file.
func (s *site) addMember(id uint64, more string) {
	a := porttest.Addresses(s.t, 3)
	s.members[id] = fmt.Sprintf("[[member]]\nid = %d\npeer = %q\nclient = %q\nadmin = %q\n%s", id, a[0], a[1], a[2], more)
	s.write()
}

func (s *site) write() {
	text := s.head
	for id := range uint64(len(s.members)) {
		text += s.members[id+1]
	}
	s.must(os.WriteFile(s.file(), []byte(text), 0o600))
}

func (s *site) file() string          { return filepath.Join(s.dir, "cluster.toml") }
func (s *site) data(id uint64) string { return filepath.Join(s.dir, "data", fmt.Sprint(id)) }

func (s *site) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *site) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.output.Write(p)
}

func (s *site) config(id uint64) *config.Config {
	cfg, err := config.Load(s.file(), config.Overrides{ID: fmt.Sprint(id), Data: s.data(id)})
	s.must(err)
	return cfg
}

func (s *site) admin(id uint64) string { return s.config(id).Self().Admin }

func (s *site) start(ids ...uint64) {
	s.t.Helper()
	for _, id := range ids {
		self := s.config(id).Self()
		porttest.AwaitClosed(s.t, self.Peer, self.Client, self.Admin)

		logger := slog.New(slog.NewTextHandler(s, &slog.HandlerOptions{Level: slog.LevelDebug})).With("on", id)
		opened, err := server.Open(s.config(id), server.Typed(seats.New, seats.Reserve, seats.Holder), logger)
		s.must(err)
		s.servers[id] = opened
	}
}

// stop closes servers, and records the IDs of rejoined replicas in their logs.
func (s *site) stop(ids ...uint64) {
	s.t.Helper()
	for _, id := range ids {
		s.must(s.servers[id].Close())
		delete(s.servers, id)
		r, err := wal.Inspect(wal.InspectOptions{FS: vfs.OS{}, Dir: filepath.Join(s.data(id), "wal")})
		if err == nil && replicaid.JoinedAfterBootstrap(r.NodeID) {
			s.replicas = append(s.replicas, r.NodeID)
		}
	}
}

// loseDisk restarts a member with the same cluster file and an empty directory.
func (s *site) loseDisk(id uint64) {
	s.t.Helper()
	s.stop(id)
	s.must(os.RemoveAll(s.data(id)))
	s.start(id)
}

// loseLogTail zeroes the log of a stopped member from the last reservation on.
func (s *site) loseLogTail(id uint64) {
	s.t.Helper()
	dir := filepath.Join(s.data(id), "wal")
	files := filesOf(s.t, dir)
	name, _ := files.find(s.t, []byte("ann"))
	clear(files[name][bytes.LastIndex(files[name], []byte("ann")):])
	s.must(os.WriteFile(filepath.Join(dir, name), files[name], 0o600))
}

// try runs the command line, with the cluster file if the command takes one.
func (s *site) try(args ...string) result {
	s.t.Helper()
	args = proctest.Unhurried(args)
	if args[0] != "wal" {
		args = append(args, "--config="+s.file())
	}
	r := connect(s.t, args...)
	fmt.Fprintf(s, "connect %s\n%s%s", strings.Join(args, " "), r.stdout, r.stderr)
	return r
}

func (s *site) run(args ...string) string {
	s.t.Helper()
	r := s.try(args...)
	if r.code != 0 {
		s.t.Fatalf("connect %s: exit code %d\n%s%s", strings.Join(args, " "), r.code, r.stdout, r.stderr)
	}
	return r.stdout
}

func (s *site) get(id uint64, path string) string {
	s.t.Helper()
	web := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := web.Get("http://" + s.admin(id) + path)
	s.must(err)
	defer response.Body.Close()
	body, err := io.ReadAll(io.TeeReader(response.Body, s))
	s.must(err)
	return string(body)
}

// awaitReadyz waits until a node's /readyz response contains text.
func (s *site) awaitReadyz(id uint64, text string) {
	s.t.Helper()
	proctest.Within(s.t, waittest.Max, fmt.Sprintf("node %d reports %q", id, text), func() bool {
		s.must(s.servers[id].Err()) // fail early if the node has stopped
		return strings.Contains(s.get(id, "/readyz"), text)
	})
}

// fetchAdminPages requests the admin endpoints of all nodes, so that their output is recorded.
func (s *site) fetchAdminPages() {
	s.t.Helper()
	for id := range s.servers {
		for _, path := range []string{"/readyz", "/status", "/metrics", "/v1/cluster", "/v1/status?recent=true", "/v1/members"} {
			s.get(id, path)
		}
	}
}

// checkSeats checks that a node has all seats that were reserved.
func (s *site) checkSeats(id uint64) {
	s.t.Helper()
	s.awaitReadyz(id, "ok\n")
	for _, seat := range s.seats {
		if h, err := seats.Holder.Call(s.t.Context(), s.servers[id], seat); err != nil || h.Who != "ann" {
			s.t.Fatalf("node %d, seat %s: %+v, %v", id, seat, h, err)
		}
	}
}

// checkServing calls checkSeats, and then reserves another seat.
func (s *site) checkServing(id uint64) {
	s.t.Helper()
	s.checkSeats(id)
	seat := fmt.Sprint(len(s.seats))
	_, err := seats.Reserve.Call(s.t.Context(), s.servers[id], seats.ReserveArgs{Seat: seat, Who: "ann", For: 24 * time.Hour})
	s.must(err)
	s.seats = append(s.seats, seat)
}

// bootstrap starts the initial members of a new cluster, and waits until their incarnations are recorded.
func (s *site) bootstrap(ids ...uint64) {
	s.t.Helper()
	s.start(ids...)
	s.run("status", "--wait")
	s.checkServing(ids[0])
	if len(ids) > 1 {
		s.awaitIncarnations(ids...)
	}
}

// awaitIncarnations waits until every member has recorded the incarnations of all data directories. A learner that loses its directory
// earlier is not rejected: it starts, detects missing entries, and must be restarted.
func (s *site) awaitIncarnations(members ...uint64) {
	s.t.Helper()
	for _, id := range members {
		proctest.Within(s.t, waittest.Max, "all incarnations are recorded", func() bool {
			return strings.Count(s.get(id, "/v1/members"), `"incarnation"`) == len(members)
		})
	}
}

func (s *site) checkVoters(want string) {
	s.t.Helper()
	s.run("status", "--wait")
	var voters []string
	for _, line := range lines(s.run("member", "list")) {
		if words := strings.Fields(line); words[1] == "voter" {
			voters = append(voters, words[0])
		}
	}
	if got := strings.Join(voters, " "); got != want {
		s.t.Fatalf("the voters are %s, want %s", got, want)
	}
}

// checkOutput checks that the IDs of rejoined replicas do not appear in any output, response or log.
func (s *site) checkOutput() {
	if s.t.Failed() {
		s.t.Logf("end of the output:\n%s", s.output.Bytes()[max(0, s.output.Len()-16<<10):])
		return
	}
	if len(s.replicas) == 0 && !s.keepsDisks {
		s.t.Error("no member has had a rejoined replica")
	}
	var forms []string
	for _, id := range s.replicas {
		forms = append(forms, fmt.Sprint(id), fmt.Sprintf("%x", id), regexp.QuoteMeta(fmt.Sprint(float64(id))))
	}
	long := regexp.MustCompile(`.{0,200}(` + strings.Join(forms, "|") + `).{0,100}`)
	for line := range strings.Lines(s.output.String()) {
		if slices.ContainsFunc(forms, func(f string) bool { return strings.Contains(line, strings.ReplaceAll(f, `\`, "")) }) {
			s.t.Errorf("the output contains a replica ID: %s", long.FindString(line))
		}
	}
}

// All members lose their disks in turn, with TLS between them. Afterwards every command works as before.
func TestMembersRejoinWithNewDisks(t *testing.T) {
	t.Parallel()
	proctest.Long(t)
	s := newSite(t, 3, "1s")
	s.head += s.run("cert", "--dir", filepath.Join(s.dir, "certs")) + "clients = \"off\"\noperators = \"off\"\n"
	s.write()
	s.bootstrap(1, 2, 3)
	backup := filepath.Join(s.dir, "backup")
	s.run("backup", "--output", backup)
	for _, id := range []uint64{2, 3, 1} {
		s.loseDisk(id)
		s.fetchAdminPages()
		s.checkServing(id)
		s.checkVoters("1 2 3")
		s.fetchAdminPages()
	}
	s.run("transfer", "2")
	s.fetchAdminPages()
	s.run("drain", "2")
	s.run("snapshot", "2")
	s.run("group", "list")
	s.run("backup", "--output", backup) // it is still the same cluster

	s.run("member", "remove", "3")
	s.checkVoters("1 2")
	s.loseDisk(3)
	s.awaitReadyz(3, "connect member add")
	s.run("member", "add", "--learner", s.admin(3))
	s.checkVoters("1 2")
	s.run("member", "promote", "3")
	s.checkVoters("1 2 3")

	s.stop(1, 2, 3)
	for _, words := range [][]string{{"stat"}, {"stat", "--json"}, {"verify", "--json"}, {"dump"}, {"dump", "--json"}} {
		s.run(slices.Concat([]string{"wal"}, words, []string{s.data(2)})...)
	}
	s.must(os.RemoveAll(filepath.Join(s.dir, "data")))
	s.run("restore", backup, "--data", filepath.Join(s.dir, "data"))
	s.start(1, 2, 3)
	s.checkVoters("1 2 3")
	s.checkServing(3)
}

// With replace_after = "never" a node that lost its disk suggests a member replace command, which must readmit it. Replacing the member
// with a node that has a new ID must work too.
func TestOperatorReplacesADisk(t *testing.T) {
	t.Parallel()
	proctest.Long(t)
	s := newSite(t, 3, "never")
	s.bootstrap(1, 2, 3)
	s.run("group", "create", "2")
	for range 2 { // replaces the bootstrap replica, then the rejoined replica
		s.loseDisk(2)
		command := "connect member replace 2=" + s.admin(2)
		s.awaitReadyz(2, command)
		s.fetchAdminPages()
		if r := s.try("status"); r.code != 1 || !strings.Contains(r.stderr, command) ||
			!strings.Contains(r.stdout, "member 2 (new disk, not admitted to this group yet)\n") {
			t.Errorf("status: exit code %d\n%s%s", r.code, r.stdout, r.stderr)
		}
		if r := s.try("member", "add", s.admin(2)); r.code != 1 || !strings.Contains(r.stderr, command) {
			t.Errorf("member add: exit code %d\n%s", r.code, r.stderr)
		}
		s.run(strings.Fields(command)[1:]...)
		s.checkVoters("1 2 3")
		s.checkServing(2)
	}
	s.stop(2)
	s.addMember(4, "join = true\n")
	s.start(4)
	s.run("member", "replace", "2="+s.admin(4))
	s.checkVoters("1 3 4")
	s.checkServing(4)

	s.addMember(5, "join = true\n")
	s.start(5)
	s.run("member", "add", "--learner", s.admin(5))
	s.checkServing(5)
	s.awaitIncarnations(1, 3, 4, 5)
	s.loseDisk(5)
	s.awaitReadyz(5, "connect member replace 5=")
	s.run("member", "replace", "5="+s.admin(5))
	s.checkVoters("1 3 4") // the learner is not promoted
	s.checkServing(5)
}

// A member loses the tail of its log and rejoins. Then the other two lose theirs, so only the rejoined replica is intact. They restart
// with the same cluster file.
func TestRecoverFromARejoinedReplica(t *testing.T) {
	t.Parallel()
	proctest.Long(t)
	s := newSite(t, 3, "1s")
	s.bootstrap(1, 2, 3)
	s.run("group", "create", "2")
	s.run("status", "--wait", "--group=2")
	s.checkServing(2)
	s.stop(2)
	s.loseLogTail(2)
	s.start(2)
	s.checkServing(2)
	for _, id := range []uint64{1, 2, 3} {
		s.checkSeats(id)
	}
	if _, err := os.Stat(filepath.Join(s.data(2), "wal.ended")); err != nil {
		t.Error(err)
	}
	s.stop(1, 2, 3)
	s.loseLogTail(1)
	s.loseLogTail(3)
	s.start(1, 2, 3)
	proctest.Within(t, waittest.Max, "status names connect recover", func() bool {
		return strings.Contains(s.try("status").stderr, "\n    connect recover")
	})
	s.fetchAdminPages()
	s.stop(2)
	if r := s.try("recover", "--apply", s.data(2)); r.code != 1 || !strings.Contains(r.stderr, "has a corrupted log: stop it") {
		t.Errorf("recover with running members: exit code %d\n%s", r.code, r.stderr)
	}
	s.stop(1, 3)
	if out := s.run("recover", "--apply", s.data(1), s.data(2), s.data(3)); !strings.Contains(out, "member 2 is now the only member") {
		t.Fatalf("recover printed %q", out)
	}
	s.start(1, 2, 3)
	s.checkServing(2)
	s.run("member", "add", s.admin(1), s.admin(3))
	s.checkVoters("1 2 3")
	s.checkServing(1)
}

// Each membership command runs twice against real nodes. The second run must succeed and report that there is nothing to do.
func TestMembershipChangesAreIdempotent(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	s := newSite(t, 3, "never")
	s.bootstrap(1, 2, 3)
	s.run("group", "create", "2")
	twice := func(args ...string) {
		t.Helper()
		for _, wantIdle := range []bool{false, true} {
			r := s.try(append([]string{"member"}, args...)...)
			if r.code != 0 || strings.Contains(r.stderr, "nothing to do") != wantIdle {
				t.Fatalf("member %s, repeated: %v; exit code %d\n%s%s", args, wantIdle, r.code, r.stdout, r.stderr)
			}
		}
	}
	// The cluster file already has an initial member's new address, which the group has not stored yet.
	peer := s.config(1).Self().Peer
	s.stop(1)
	s.members[1] = strings.Replace(s.members[1], peer, porttest.Address(t), 1)
	s.write()
	s.start(1)
	s.checkServing(1)
	twice("readdress", s.admin(1))

	s.addMember(4, "join = true\n")
	s.addMember(5, "join = true\n")
	s.start(4, 5)
	twice("add", "--learner", s.admin(4))
	twice("promote", "4")
	twice("replace", "2="+s.admin(5))
	twice("remove", "4")
	s.stop(2, 4)
	s.loseDisk(3)
	s.awaitReadyz(3, "connect member replace 3=")
	s.run("member", "replace", "3="+s.admin(3))
	s.checkVoters("1 3 5")
	s.checkServing(5)
}

// A single-node cluster grows after two members are added to its cluster file.
func TestGrowSingleNodeCluster(t *testing.T) {
	t.Parallel()
	s := newSite(t, 1, "1s")
	s.bootstrap(1)
	s.stop(1)
	s.addMember(2, "")
	s.addMember(3, "")
	s.start(1, 2, 3)
	for _, id := range []uint64{2, 3} {
		proctest.Within(t, waittest.Max, "the node waits to be added", func() bool {
			reason := s.get(id, "/readyz")
			// The advice about a slow peer also contains the word "removed".
			if strings.Contains(strings.ReplaceAll(reason, "unless it was removed", ""), "removed") {
				t.Fatalf("node %d was never a member, but reports: %s", id, reason)
			}
			return strings.Contains(reason, "connect member add "+s.admin(id))
		})
	}
	s.run("member", "add", s.admin(2), s.admin(3))
	s.checkVoters("1 2 3")
	s.checkServing(3)
}
