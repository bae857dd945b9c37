package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/operate/backup"
	"github.com/connectraft/connect/internal/test/proctest"
)

// An operator undoes a FLUSHALL, and then restores to an earlier time. Before that, backup --follow is killed and restarted without
// --keep.
func TestRestoreUntil(t *testing.T) {
	proctest.Long(t)
	t.Parallel()
	o := proctest.NewOperator(t, "../../cmd/connect")
	c := proctest.New(t, proctest.Self(t), 3, "")
	c.StartAll()
	c.Ready()
	n, dir := c.Nodes[0], filepath.Join(c.Dir, "backups")
	o.Run("group create 2 --admin", n.Admin)
	in(t, n, 2, "set name a")
	var output outputBuffer
	follow := func(flags ...string) *exec.Cmd {
		follower := exec.Command(o.Binary, append([]string{"backup", "--follow", dir, "--config", c.Config}, flags...)...)
		follower.Stdout, follower.Stderr = &output, &output
		if err := follower.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = follower.Process.Kill() })
		return follower
	}
	// awaitCoverage waits until the backup covers the current time, even without new writes.
	awaitCoverage := func() {
		now := time.Now()
		c.Await("the directory is up to date", func() bool {
			var report struct{ Ranges []struct{ To time.Time } }
			code, text := o.Try("backup verify --json", dir)
			return code == 0 && json.Unmarshal([]byte(text), &report) == nil && len(report.Ranges) > 0 &&
				report.Ranges[len(report.Ranges)-1].To.After(now)
		})
	}
	follower := follow("--keep", "1d")
	awaitCoverage()
	in(t, n, 1, "set name a")
	early := time.Now()
	in(t, n, 1, "set name ab")
	in(t, n, 2, "set name ab")
	in(t, n, 1, "flushall")
	in(t, n, 2, "set name abc")
	o.Run("group create 3 --admin", n.Admin)
	awaitCoverage()
	_, _ = follower.Process.Kill(), follower.Wait()
	follower = follow("--whole", "1s")
	c.Await("a second full backup exists", func() bool { return strings.Count(output.String(), "full backup of") > 1 })

	found := o.Run("backup log", dir, "--command FLUSHALL")
	flushed, _, _ := strings.Cut(found, " ")
	if strings.Count(found, "\n") != 1 || !strings.Contains(found, "group 1") {
		t.Fatalf("backup log printed %s, want one FLUSHALL in group 1", found)
	}
	var again string // the --after flag that a restore prints for the next attempt
	restore := func(until string) (generation string) {
		t.Helper()
		for _, n := range c.Nodes {
			c.Kill(n)
			if err := os.RemoveAll(n.Dir); err != nil {
				t.Fatal(err)
			}
		}
		at, err := time.Parse(time.RFC3339, until)
		flag := again
		for i, n := range c.Nodes { // each machine uses a different time zone
			text := o.Run("restore", dir, "--until", at.In(time.FixedZone("", 3600*i)).Format(time.RFC3339Nano), "--config", c.Config,
				"--id", fmt.Sprint(n.ID), "--data", n.Dir, flag)
			again = regexp.MustCompile(`--after \S+`).FindString(text)
			own := regexp.MustCompile(`generation \S+`).FindString(text)
			if err != nil || own == "" || i > 0 && own != generation {
				t.Fatalf("%v; after %s: %s", err, generation, text)
			}
			generation = own
		}
		c.StartAll()
		c.Ready()
		return generation
	}
	checkLength := func(want string) {
		t.Helper()
		for _, n := range c.Nodes {
			for _, group := range []int{1, 2} {
				if got := in(t, n, group, "strlen name")[0]; got != want {
					t.Errorf("group %d on node %d: strlen name = %s, want %s", group, n.ID, got, want)
				}
			}
		}
	}
	first := restore(flushed)
	checkLength(":2")
	o.Run("group create 3 --admin", n.Admin) // group 3 did not exist at the restore point
	in(t, n, 3, "set name new")
	if err := follower.Wait(); proctest.ExitCode(err) != 1 {
		t.Errorf("after the restore, backup --follow exited with %v, want exit code 1: %s", err, &output)
	}
	if second := restore(early.Format(time.RFC3339Nano)); second <= first {
		t.Errorf("the second restore has %s, want one later than %s", second, first)
	}
	checkLength(":1")

	for _, until := range []time.Time{early.Add(-time.Hour), time.Now()} {
		code, text := o.Try("restore", dir, "--until", until.Format(time.RFC3339Nano), "--config", c.Config, "--data", t.TempDir())
		if code != 1 || !strings.Contains(text, "valid ranges for --until") {
			t.Fatalf("time outside the retained range: exit code %d, %s", code, text)
		}
		if _, closest, ok := strings.Cut(text, "closest earlier restore point:"); ok != until.After(early) {
			t.Errorf("restore --until %v: want a suggested restore point only if an earlier one exists:\n%s", until, text)
		} else if ok {
			o.Run("restore", dir, closest, "--config", c.Config, "--data", t.TempDir())
		}
	}
}

// The first full backup is pruned once a later one is older than the retention period.
func TestBackupRetentionPrunesOldFiles(t *testing.T) {
	proctest.Long(t)
	t.Parallel()
	o := proctest.NewOperator(t, "../../cmd/connect")
	c := proctest.New(t, proctest.Self(t), 1, "")
	c.StartAll()
	c.Ready()
	dir := filepath.Join(c.Dir, "backups")
	follower := exec.Command(o.Binary, "backup", "--follow", dir, "--whole", "1s", "--keep", "2s", "--config", c.Config)
	if err := follower.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = follower.Process.Kill() })
	c.Await("the first full backup is pruned", func() bool {
		in(t, c.Nodes[0], 1, "set name a") // or full backups are skipped
		files, err := backup.List(backup.Local{}, dir)
		return err == nil && files[0].Number > 1
	})
	_, _ = follower.Process.Kill(), follower.Wait()
	files, err := backup.List(backup.Local{}, dir)
	if err != nil {
		t.Fatal(err)
	}
	newest, err := backup.ReadHeader(backup.Local{}, files[len(files)-1].Path)
	if err != nil {
		t.Fatal(err)
	}
	o.Run("restore", dir, "--until", newest.Taken.Add(-2*time.Second).Format(time.RFC3339Nano), "--config", c.Config, "--data", t.TempDir())
}

// A partitioned member still serves its log, but marks it as possibly incomplete.
func TestLogBackupFromPartitionedMember(t *testing.T) {
	proctest.Long(t)
	t.Parallel()
	c := proctest.New(t, proctest.Self(t), 3, "")
	c.StartAll()
	c.Ready()
	lags := func() bool {
		response, err := http.Post("http://"+c.Nodes[0].Admin+"/v1/backup/log", "application/json",
			strings.NewReader(`{"have":[{"group":1,"index":1,"term":1}]}`))
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		b, err := backup.NewReader(response.Body)
		if err != nil {
			t.Fatal(err)
		}
		return b.Header().Lagging
	}
	c.Await("the member is up to date", func() bool { in(t, c.Nodes[0], 1, "set name a"); return !lags() })
	for _, n := range c.Nodes[1:] {
		if err := n.Signal(syscall.SIGSTOP); err != nil {
			t.Fatal(err)
		}
	}
	c.Await("the member reports that it is lagging", lags)
}
