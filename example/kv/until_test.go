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

// An operator undoes a FLUSHALL, and then tries an earlier moment. The follower is killed in between, and is started again
// without --keep.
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
	var said words
	follow := func(flags ...string) *exec.Cmd {
		follower := exec.Command(o.Binary, append([]string{"backup", "--follow", dir, "--config", c.Config}, flags...)...)
		follower.Stdout, follower.Stderr = &said, &said
		if err := follower.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = follower.Process.Kill() })
		return follower
	}
	// isKept waits until the directory has the present moment, although nothing is written.
	isKept := func() {
		now := time.Now()
		c.Await("the directory is up to date", func() bool {
			var shown struct{ Ranges []struct{ To time.Time } }
			code, text := o.Try("backup verify --json", dir)
			return code == 0 && json.Unmarshal([]byte(text), &shown) == nil && len(shown.Ranges) > 0 &&
				shown.Ranges[len(shown.Ranges)-1].To.After(now)
		})
	}
	follower := follow("--keep", "1d")
	isKept()
	in(t, n, 1, "set name a")
	early := time.Now()
	in(t, n, 1, "set name ab")
	in(t, n, 2, "set name ab")
	in(t, n, 1, "flushall")
	in(t, n, 2, "set name abc")
	o.Run("group create 3 --admin", n.Admin)
	isKept()
	_, _ = follower.Process.Kill(), follower.Wait()
	follower = follow("--whole", "1s")
	c.Await("there is another whole backup", func() bool { return strings.Count(said.String(), "full backup of") > 1 })

	found := o.Run("backup log", dir, "--command FLUSHALL")
	flushed, _, _ := strings.Cut(found, " ")
	if strings.Count(found, "\n") != 1 || !strings.Contains(found, "group 1") {
		t.Fatalf("the log has: %s", found)
	}
	var again string // the flag that a restore prints for the next try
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
		for i, n := range c.Nodes { // each machine has its own zone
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
	hasLength := func(want string) {
		t.Helper()
		for _, n := range c.Nodes {
			for _, group := range []int{1, 2} {
				if got := in(t, n, group, "strlen name")[0]; got != want {
					t.Errorf("group %d on node %d: the name has the length %s, want %s", group, n.ID, got, want)
				}
			}
		}
	}
	first := restore(flushed)
	hasLength(":2")
	o.Run("group create 3 --admin", n.Admin) // it did not exist yet
	in(t, n, 3, "set name new")
	if err := follower.Wait(); proctest.ExitCode(err) != 1 {
		t.Errorf("the follower meets the restored cluster and ends with %v: %s", err, &said)
	}
	if second := restore(early.Format(time.RFC3339Nano)); second <= first {
		t.Errorf("the second try has %s, so a forgotten member of %s counts as the later one", second, first)
	}
	hasLength(":1")

	for _, until := range []time.Time{early.Add(-time.Hour), time.Now()} {
		code, text := o.Try("restore", dir, "--until", until.Format(time.RFC3339Nano), "--config", c.Config, "--data", t.TempDir())
		if code != 1 || !strings.Contains(text, "valid ranges for --until") {
			t.Fatalf("a moment that is not kept: %d, %s", code, text)
		}
		if _, closest, ok := strings.Cut(text, "closest earlier restore point:"); ok != until.After(early) {
			t.Errorf("for %v: %s", until, text)
		} else if ok {
			o.Run("restore", dir, closest, "--config", c.Config, "--data", t.TempDir())
		}
	}
}

// The history is bounded: once a later whole backup is old enough, the first one goes.
func TestKeptHistoryExpires(t *testing.T) {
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
	c.Await("the first whole backup is gone", func() bool {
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

// A member that is cut off still sends its log, and says that this may not be everything.
func TestLogOfAMemberThatIsCutOff(t *testing.T) {
	proctest.Long(t)
	t.Parallel()
	c := proctest.New(t, proctest.Self(t), 3, "")
	c.StartAll()
	c.Ready()
	lags := func() bool {
		answer, err := http.Post("http://"+c.Nodes[0].Admin+"/v1/backup/log", "application/json",
			strings.NewReader(`{"have":[{"group":1,"index":1,"term":1}]}`))
		if err != nil {
			t.Fatal(err)
		}
		defer answer.Body.Close()
		b, err := backup.NewReader(answer.Body)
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
	c.Await("the member says that it lags", lags)
}
