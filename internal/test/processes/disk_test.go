package processes_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/resptest"
	"github.com/connectraft/connect/internal/test/waittest"
)

// A disk that fills up costs no data and no restart: increments get an error that says it, reads
// and status go on, and when there is room again so do increments.
func TestFullDisk(t *testing.T) {
	proctest.Long(t)
	t.Parallel()
	disk := smallDisk(t, "64m")
	c := proctest.New(t, proctest.Self(t), 3,
		"[log]\nsegment = \"1MiB\"\n[limits]\nentry = \"64KiB\"\ncommand = \"64KiB\"\n")
	for i, n := range c.Nodes {
		n.Dir = filepath.Join(disk, fmt.Sprint(i+1))
	}
	c.StartAll()
	c.Ready()
	var k count
	k.add(t, c.Nodes[0], 100)
	filler := fill(t, filepath.Join(disk, "filler"))

	conn, err := resptest.Dial(c.AwaitLeader().Client)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	c.Await("the log is full", func() bool {
		fill(t, filler) // the nodes free space by compacting, which can keep up with a slow client
		for range 200 {
			reply, err := conn.Do("incr", waittest.Timeout)
			if err != nil {
				t.Fatal(err)
			}
			if strings.HasPrefix(reply, "-DISKFULL") {
				return true
			}
			k.note(t, reply)
		}
		return false
	})
	k.check(t, agree(t, c))
	for _, n := range c.Nodes {
		if _, ok := n.Status(); !ok || !n.Running() {
			t.Errorf("node %d does not answer on a full disk", n.ID)
		}
	}
	if err := os.Remove(filler); err != nil {
		t.Fatal(err)
	}
	c.Await("increments are taken again", func() bool {
		reply, err := conn.Do("incr", waittest.Timeout)
		if err != nil {
			t.Fatal(err)
		}
		return !strings.HasPrefix(reply, "-DISKFULL") && k.note(t, reply)
	})
	k.check(t, agree(t, c))
}

// smallDisk mounts a file system of the given size, for this test alone.
func smallDisk(t *testing.T, size string) string {
	t.Helper()
	dir := t.TempDir()
	out, err := exec.Command("mount", "-t", "tmpfs", "-o", "size="+size, "connect-test", dir).
		CombinedOutput()
	if err != nil {
		t.Skipf("requires root on Linux, to mount a small file system: %v: %s", err, out)
	}
	t.Cleanup(func() {
		if out, err := exec.Command("umount", "-l", dir).CombinedOutput(); err != nil {
			t.Errorf("umount: %v: %s", err, out)
		}
	})
	return dir
}

// fill takes all the room that is left with a file.
func fill(t *testing.T, name string) string {
	t.Helper()
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	block := make([]byte, 64<<10)
	for len(block) > 0 {
		if _, err := f.Write(block); err != nil {
			block = block[:len(block)/2]
		}
	}
	return name
}

// inject attaches to a running node and has its fdatasync calls behave as told, until the returned
// function is called or the node ends. more are further arguments of strace.
func inject(t *testing.T, n *proctest.Node, how string, more ...string) (stop func()) {
	t.Helper()
	strace, err := exec.LookPath("strace")
	if err != nil {
		t.Skip("not installed: strace")
	}
	said := filepath.Join(t.TempDir(), "strace")
	cmd := exec.Command(strace, append(more, "-f", "-p", fmt.Sprint(n.PID()), "-e", "trace=fdatasync", "-e",
		"inject=fdatasync:"+how, "-o", said)...)
	stderr, err := cmd.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	stop = func() {
		_ = cmd.Process.Signal(syscall.SIGTERM) // it may have ended with the node
		_ = cmd.Wait()
	}
	if line, err := proctest.Lines(stderr)(); err != nil || !strings.Contains(line, "attached") {
		stop()
		t.Skipf("requires root, or another right to attach strace: %s", line)
	}
	return stop
}

// A sync that fails once ends the node: it acknowledges nothing more, says why and exits, the others
// go on, and it starts clean afterwards.
func TestFailedSyncEndsTheNode(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	c := proctest.New(t, proctest.Self(t), 3, "")
	c.StartAll()
	c.Ready()
	var k count
	k.add(t, c.Nodes[0], 10)
	victim := c.AwaitLeader()
	conn, err := resptest.Dial(victim.Client) // first: the next sync may come without a command
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	// Only in the segment that has the commands: a node bears a superblock that is not written.
	stop := inject(t, victim, "error=EIO:when=1", "-P", filepath.Join(victim.Dir, "wal", "0000000000000001.wal"))
	defer stop()
	k.most++
	if reply, err := conn.Do("incr", waittest.Timeout); err == nil && strings.HasPrefix(reply, ":") {
		k.least++ // the others acknowledged it, without the victim's disk
	}
	if code := c.Wait(victim); code == 0 {
		t.Error("the node ended with exit code 0 after a failed sync")
	}
	mustSay(t, logOf(t, victim), "node failed", "input/output error")
	for _, n := range c.Nodes {
		if n != victim {
			c.Await("the others serve", func() bool {
				code, _ := n.Get("/readyz")
				return code == 200
			})
		}
	}
	c.Start(victim)
	c.Ready()
	k.check(t, agree(t, c))
}

func logOf(t *testing.T, n *proctest.Node) string {
	t.Helper()
	b, err := os.ReadFile(n.Log)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// A sync that hangs moves the leadership, and the node does not win it back while it hangs.
func TestHungSyncMovesTheLeadership(t *testing.T) {
	proctest.Long(t)
	t.Parallel()
	c := proctest.New(t, proctest.Self(t), 3, "")
	c.StartAll()
	c.Ready()
	var k count
	k.add(t, c.Nodes[0], 10)
	victim := c.AwaitLeader()
	stop := inject(t, victim, "delay_enter=1000s")
	defer stop()
	conn, err := resptest.Dial(victim.Client)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := conn.Write([]byte("incr\r\n")); err != nil { // its answer may take a while
		t.Fatal(err)
	}
	k.most++
	awaitLog(t, victim, "disk stalled")
	var next *proctest.Node
	c.Await("another node leads", func() bool {
		next = c.Leader()
		s, ok := victim.Status()
		return next != nil && next != victim && ok && s.Role != "leader"
	})
	for begun := time.Now(); time.Since(begun) < 8*time.Second; { // several election timeouts
		if s, ok := victim.Status(); ok && s.Role == "leader" {
			t.Fatal("the node whose disk hangs leads again")
		}
		k.add(t, next, 1)
	}
	stop()
	c.Ready()
	k.check(t, agree(t, c))
}
