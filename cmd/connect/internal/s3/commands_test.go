package s3

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/example/bank/bank"
	"github.com/connectraft/connect/internal/operate/backup"
	"github.com/connectraft/connect/internal/operate/timeline"
	"github.com/connectraft/connect/internal/test/guidetest"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/resptest"
	"github.com/connectraft/connect/internal/test/waittest"
)

const root = "../../../../"

// cluster runs an example service. CONNECT_CONFIG points connect commands to it.
type cluster struct {
	*proctest.Cluster
	*proctest.Operator
	t *testing.T
}

func startCluster(t *testing.T, example string, nodes int, config string) cluster {
	c := proctest.New(t, proctest.Build(t, root+"example/"+example), nodes, config)
	t.Setenv("CONNECT_CONFIG", c.Config)
	c.StartAll()
	c.Ready()
	return cluster{c, proctest.NewOperator(t, root+"cmd/connect"), t}
}

func (c cluster) follow(dir string, flags ...string) process {
	return start(c.t, c.Binary, append([]string{"backup", "--follow", dir, "--every=1s"}, flags...)...)
}

func (c cluster) expect(code int, want string, args ...string) {
	c.t.Helper()
	if got, output := c.Try(args...); got != code || !strings.Contains(output, want) {
		c.t.Fatalf("%v: exit code %d, want %d and %q:\n%s", args, got, code, want, output)
	}
}

// do sends a Redis command that returns an integer.
func (c cluster) do(command string, want int) {
	c.t.Helper()
	c.Ready()
	conn, err := resptest.Dial(c.Nodes[0].Client)
	must(c.t, err)
	defer conn.Close()
	if got, err := conn.Do(command, waittest.Timeout); got != fmt.Sprint(":", want) {
		c.t.Fatalf("%s = %q, %v; want %d", command, got, err, want)
	}
}

// valueBytes is the size of the values of storeLarge.
const valueBytes = 1 << 19

// storeLarge sets count keys from "large0" on. The values are random, so compression does not keep a
// backup of them within one part.
func (c cluster) storeLarge(count int) {
	c.t.Helper()
	conn, err := resptest.Dial(c.Nodes[0].Client)
	must(c.t, err)
	defer conn.Close()

	random, value := rand.NewChaCha8([32]byte{}), make([]byte, valueBytes)
	for i := range count {
		_, _ = random.Read(value) // it never fails
		must(c.t, conn.Send(waittest.Timeout, []string{"SET", fmt.Sprint("large", i), string(value)}))
		if got, err := conn.ReadLine(); got != "+OK" {
			c.t.Fatalf("SET = %q, %v", got, err)
		}
	}
}

// awaitCurrent waits until dir covers the present time, and returns that time.
func (s *store) awaitCurrent(c cluster, dir string) string {
	c.t.Helper()
	var now time.Time
	await(c.t, "the backup is current", func() bool {
		coverage, err := timeline.Scan(s, dir)
		if err != nil || len(coverage.Ranges) == 0 {
			return false
		}
		if now.IsZero() {
			now = time.Now()
		}
		return coverage.Ranges[len(coverage.Ranges)-1].To.After(now)
	})
	return now.Format(time.RFC3339Nano)
}

// testGuide follows "Object stores" in docs/backup.md, with a sharded cluster, authentication and an unreliable store.
func (s *store) testGuide(t *testing.T) {
	const dir, secret, accounts = "s3://backups/shop", "the-secret-of-the-operator", 20
	work := t.TempDir()
	users := filepath.Join(work, "users.toml")
	t.Setenv("CONNECT_TOKEN", secret)
	must(t, os.WriteFile(users, []byte("[[user]]\nname = 'ops'\nrole = 'admin'\ntoken = 'env:CONNECT_TOKEN'\npassword = 'env:CONNECT_TOKEN'\n"), 0o600))
	c := startCluster(t, "bank", 3, fmt.Sprintf("[access]\nusers = %q\n[shards]\ncount = 8\n", users))
	deposit := func(want int64) {
		t.Helper()
		c.Ready()
		cl, err := client.Open(client.Options{Addresses: []string{c.Nodes[0].Client}, User: "ops", Password: secret, Timeout: waittest.Timeout})
		must(t, err)
		defer cl.Close()
		for i := range accounts {
			if got, err := bank.Deposit.Call(t.Context(), cl, bank.DepositArgs{Account: fmt.Sprint(i), Cents: 1}); got != want || err != nil {
				t.Fatalf("account %d = %d, %v; want %d", i, got, err, want)
			}
		}
	}
	must(t, os.Symlink(c.Binary, filepath.Join(work, "connect")))
	t.Setenv("PATH", work+":"+os.Getenv("PATH"))
	s.proxy(t, unreliable())
	blocks := guidetest.Blocks(t, root+"docs/backup.md#Object stores", "sh", "https://s3.example.com", os.Getenv("AWS_ENDPOINT_URL"),
		"TIME", "$UNTIL")
	exports, single, follow, inspect, restoreArguments := blocks[0], blocks[1], blocks[2], blocks[3], strings.TrimSpace(blocks[4])
	if !strings.Contains(exports, "AWS_ENDPOINT_URL=http://127.0.0.1:") {
		t.Fatalf("the guide's endpoint was not replaced:\n%s", exports)
	}

	deposit(1)
	guidetest.Run(t, work, exports+single)
	started := time.Now()
	follower := start(t, "bash", "-c", exports+"exec "+follow)
	s.awaitCurrent(c, dir)
	deposit(2)
	until := time.Now().Format(time.RFC3339Nano)
	balance := int64(2)
	await(t, "a busy cluster has two log backups", func() bool {
		balance++
		deposit(balance)
		files, _ := backup.List(s, dir)
		return len(files) > 2
	})
	s.awaitCurrent(c, dir)
	follower.stop(t)
	if files, err := backup.List(s, dir); err != nil || len(files) > 1+int(time.Since(started)/(10*time.Second)) {
		t.Errorf("got %d objects after %v, error %v; want at most one new object per 10s", len(files), time.Since(started), err)
	}

	output := guidetest.Run(t, work, exports+inspect)
	if got, want := strings.Count(output, " deposit\n"), accounts*int(balance-1); got < want {
		t.Errorf("the log lists %d deposits, want %d", got, want)
	}
	for _, n := range c.Nodes {
		c.Kill(n)
		n.Dir = filepath.Join(work, "restored", fmt.Sprint(n.ID))
		restore := fmt.Sprintf(`connect restore %s --id %d --data "$DATA"`, restoreArguments, n.ID) // as in docs/backup.md
		guidetest.Run(t, work, exports+restore, "UNTIL="+until, "DATA="+n.Dir)
	}
	c.StartAll()
	deposit(3)
	c.Restore(c.Operator, "s3://backups/monday.backup")
	deposit(2)

	copied := t.TempDir()
	names, err := s.Names(dir)
	must(t, err)
	for _, name := range names {
		must(t, os.WriteFile(filepath.Join(copied, name), read(t, s.Bucket, s.Join(dir, name)), 0o600))
	}
	c.Restore(c.Operator, copied)
	deposit(balance + 1)

	setEnv(t, "http://"+s.address)
	c.expect(1, "different cluster", "backup --follow", dir)
	c.expect(1, "immutable", "backup --output s3://backups/monday.backup")
	c.expect(1, "needs a prefix", "backup --follow s3://backups/monday.backup")
	c.expect(2, "is a prefix", "backup --output", dir)
	c.expect(2, "from 1s to 30s", "backup --every 1h --follow", dir)
	c.expect(2, "does not exist", "backup verify s3://backups/sho")
	c.expect(1, "bucket does not exist", "backup --output s3://missing/a")
	t.Setenv("AWS_REGION", "")
	t.Setenv("AWS_DEFAULT_REGION", "")
	c.expect(0, "is intact", "backup verify", dir+"/")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "wrong")
	c.expect(1, "signature", "backup --follow", dir)
}

// A backup --follow process is killed during a multipart upload. A standby process must take over without a gap in the log.
func (s *store) testKilledFollower(t *testing.T) {
	const dir = "s3://backups/killed"
	c := startCluster(t, "kv", 1, "")
	c.storeLarge(partBytes/valueBytes + 4)
	first := c.follow(dir, "--keep=1d")
	s.awaitCurrent(c, dir)
	first.stop(t)

	var isHanging atomic.Bool
	s.proxy(t, func(r *http.Request) fault {
		if r.URL.Query().Get("partNumber") != "2" {
			return forward
		}
		isHanging.Store(true)
		return hang
	})
	c.do("INCR changed", 1) // or the full backup is skipped
	killed := c.follow(dir, "--whole=1s")
	await(t, "the upload hangs", isHanging.Load)
	s.proxy(t, unreliable())
	standby := c.follow(dir)
	standby.awaitOutput(t, "waiting to take over")
	c.do("INCR n", 1)
	s.awaitCurrent(c, dir)
	killed.Kill()
	c.do("INCR n", 2)
	until := time.Now().Format(time.RFC3339Nano)
	c.do("INCR n", 3)
	standby.awaitOutput(t, "previous --keep")
	s.awaitCurrent(c, dir)
	standby.stop(t)
	if count := s.incompleteUploads(t, dir); count > 0 {
		t.Errorf("%d incomplete uploads remain", count)
	}
	c.Restore(c.Operator, dir)
	c.do("INCR n", 4)
	c.Restore(c.Operator, dir+" --until "+until)
	c.do("INCR n", 3)
	c.do("STRLEN large7", valueBytes)
}

// A backup --follow process with --keep 0 is paused during a full backup, whose upload completes after a successor has taken over.
// When the process resumes, it must not prune the successor's history.
func (s *store) testPausedFollower(t *testing.T) {
	const dir = "s3://backups/paused"
	c := startCluster(t, "kv", 1, "")
	var isDelaying, isDelayed atomic.Bool
	release := make(chan struct{})
	s.proxy(t, func(r *http.Request) fault {
		if isDelaying.Load() && r.Method == http.MethodPut && strings.HasSuffix(r.URL.Path, ".whole") {
			isDelayed.Store(true)
			select {
			case <-release:
			case <-t.Context().Done():
			}
		}
		return forward
	})
	paused := c.follow(dir, "--whole=1s", "--keep=0")
	changes := 0
	change := func() { // or full backups are skipped
		changes++
		c.do("INCR changes", changes)
	}
	await(t, "the first full backup is pruned", func() bool {
		change()
		files, err := backup.List(s, dir)
		return err == nil && files[0].Number > 1
	})
	isDelaying.Store(true)
	await(t, "a full backup is delayed", func() bool {
		change()
		return isDelayed.Load()
	})
	must(t, paused.Pause())
	before, err := backup.List(s, dir)
	must(t, err)

	setEnv(t, "http://"+s.address)
	successor := c.follow(dir, "--keep=1d")
	c.do("INCR n", 1)
	until := s.awaitCurrent(c, dir)
	c.do("INCR n", 2)
	s.awaitCurrent(c, dir)
	close(release)
	await(t, "the delayed backup arrives", func() bool {
		chain, err := backup.Chain(s, dir)
		return err == nil && chain[0] > before[0].Path
	})
	must(t, paused.Resume())
	paused.awaitOutput(t, "waiting to take over")
	paused.stop(t)
	successor.stop(t)
	if after, err := backup.List(s, dir); !slices.Contains(after, before[0]) {
		t.Errorf("the former holder has pruned the successor's history: %v, %v", after, err)
	}
	c.Run("backup verify", dir)
	c.Restore(c.Operator, dir)
	c.do("INCR n", 3)
	c.Restore(c.Operator, dir+" --until "+until)
	c.do("INCR n", 2)
}

func (s *store) testOutages(t *testing.T) {
	const dir = "s3://backups/outages"
	c := startCluster(t, "kv", 1, "")
	var denied atomic.Value // requests fail if their path and method contain this text
	denied.Store("nothing")
	faults := unreliable()
	s.proxy(t, func(r *http.Request) fault {
		if strings.Contains(r.URL.Path+" "+r.Method, denied.Load().(string)) {
			return deny
		}
		return faults(r)
	})
	follower := c.follow(dir, "--keep=1d")
	s.awaitCurrent(c, dir)
	for i, outage := range []struct{ denied, want string }{
		{"/", "failed to renew the lock"},
		{".log HEAD", "already exists; restarting"}, // the process cannot find out that its upload has succeeded
	} {
		denied.Store(outage.denied)
		c.do("INCR n", i+1)
		follower.awaitOutput(t, outage.want)
		denied.Store("nothing")
		s.awaitCurrent(c, dir)
	}
	follower.stop(t)
	c.Run("backup verify", dir)
	follower = c.follow(dir, "--whole=1s")
	follower.awaitOutput(t, "full backup of")
	until := s.awaitCurrent(c, dir)
	follower.stop(t)

	// A restore does not download the history before its full backup.
	denied.Store(backup.FileName(1, true))
	c.Restore(c.Operator, dir+" --until "+until)
	c.do("INCR n", 3)

	// Unreadable objects must not be treated as corrupted. In particular, the new cluster's backup must not replace them.
	denied.Store(".whole GET")
	c.expect(2, "request failed", "backup verify", dir)
	c.expect(2, "request failed", "restore", dir, "--until", until, "--data", t.TempDir())
	c.expect(1, "request failed", "backup --follow", dir)
}
