package processes_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/waittest"
)

var increments = flag.Int("increments", 200_000,
	"commands of TestMemoryDoesNotGrowWithCommands in its first half")

// A node that was down while 100,000 commands went by and the log was compacted comes back through
// a snapshot.
func TestComesBackThroughASnapshot(t *testing.T) {
	proctest.Long(t)
	t.Parallel()
	c := proctest.New(t, proctest.Self(t), 3, "[snapshot]\nentries = 20\n")
	c.StartAll()
	c.Ready()
	away := c.Nodes[2]
	if c.AwaitLeader() == away {
		away = c.Nodes[1]
	}
	before, ok := away.Status()
	if !ok {
		t.Fatal("no status")
	}
	c.Kill(away)
	const each = 10_000
	var k count
	c.Await("the log lacks what the absent node needs", func() bool { // two snapshots are kept
		leader := c.AwaitLeader()
		k.add(t, leader, each)
		s, ok := leader.Status()
		return ok && s.FirstIndex > before.LastIndex+1
	})
	c.Start(away)
	c.Ready()
	k.check(t, agree(t, c))
	awaitLog(t, away, "snapshot restored")
}

// The log is truncated behind snapshots and caches are bounded: what a node holds in memory depends
// on the state and the limits, not on how many commands went by. The figures are printed, not
// asserted, but for a bound no leak of even 100 bytes a command would pass at full length.
func TestMemoryDoesNotGrowWithCommands(t *testing.T) {
	proctest.Long(t)
	t.Parallel()
	c := proctest.New(t, proctest.Self(t), 3, "[log]\ncache = \"8MiB\"\n")
	c.StartAll()
	c.Ready()
	leader := c.AwaitLeader()
	var k count
	k.add(t, leader, *increments)
	first := residentKiB(t, leader)
	k.add(t, leader, 4**increments)
	second := residentKiB(t, leader)
	t.Logf("resident memory of the leader after %d increments: %d KiB; after %d: %d KiB",
		*increments, first, 5**increments, second)
	if grown := (second - first) << 10; grown > 64<<20+4**increments*16 {
		t.Errorf("memory grew by %d bytes over %d commands", grown, 4**increments)
	}
}

func residentKiB(t *testing.T, n *proctest.Node) int {
	t.Helper()
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.PID()))
	if err != nil {
		t.Skipf("resident memory is read from /proc: %v", err)
	}
	for line := range strings.Lines(string(b)) {
		if value, ok := strings.CutPrefix(line, "VmRSS:"); ok {
			kib, err := strconv.Atoi(strings.Fields(value)[0])
			if err != nil {
				t.Fatal(err)
			}
			return kib
		}
	}
	t.Fatal("no VmRSS")
	return 0
}

// sendRaw writes bytes to an address and returns what comes back until the other side closes.
func sendRaw(t *testing.T, address string, b []byte) string {
	t.Helper()
	conn, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(waittest.Timeout)); err != nil {
		t.Fatal(err)
	}
	if _, err := conn.Write(b); err != nil {
		return err.Error()
	}
	if err := conn.(*net.TCPConn).CloseWrite(); err != nil {
		return err.Error()
	}
	answer, _ := io.ReadAll(conn) // a reset is an answer too
	return string(answer)
}

func TestGarbageHurtsNobody(t *testing.T) {
	proctest.Long(t)
	t.Parallel()
	c := proctest.New(t, proctest.Self(t), 3, "")
	c.StartAll()
	c.Ready()
	var k count
	k.add(t, c.Nodes[0], 10)
	garbage := make([]byte, 4096)
	for i := range garbage {
		garbage[i] = byte(i*7 + i>>3)
	}
	claim := append(binary.LittleEndian.AppendUint32(nil, 1<<32-1), garbage...)
	bulk := []byte("*2\r\n$4294967296\r\n")
	for _, n := range c.Nodes {
		for _, b := range [][]byte{garbage, claim, bulk, []byte("GET / HTTP/1.1\r\n\r\n")} {
			sendRaw(t, n.Peer, b)
			sendRaw(t, n.Client, b)
		}
		if answer := sendRaw(t, n.Client, bulk); !strings.HasPrefix(answer, "-ERR") {
			t.Errorf("a claim of 4 GiB is answered with %q, want an error", answer)
		}
	}
	c.Ready()
	k.check(t, agree(t, c))
	for _, n := range c.Nodes {
		if resident := residentKiB(t, n); resident > 1<<20 {
			t.Errorf("node %d holds %d KiB", n.ID, resident)
		}
	}
}

// refusal starts a node that must not start, and returns what it says.
func refusal(t *testing.T, c *proctest.Cluster, n *proctest.Node, want int) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waittest.Timeout)
	defer cancel()
	args := append(c.Command(n).Args, "-wait", "0")
	out, err := exec.CommandContext(ctx, args[0], args[1:]...).CombinedOutput()
	if err == nil {
		t.Fatalf("the node ran:\n%s", out)
	}
	if code := proctest.ExitCode(err); code != want {
		t.Errorf("exit code %d, want %d", code, want)
	}
	return string(out)
}

func mustSay(t *testing.T, out string, words ...string) {
	t.Helper()
	for _, w := range words {
		if !strings.Contains(out, w) {
			t.Errorf("the message does not contain %q:\n%s", w, out)
		}
	}
}

func TestRefusesToStart(t *testing.T) {
	t.Parallel()
	binary := proctest.Self(t)
	c := proctest.New(t, binary, 3, "")
	c.StartAll()
	c.Ready()

	// Nodes with addresses of their own, and the directories of others.
	thieves := proctest.New(t, binary, 3, "")
	t.Run("on the directory of a running node", func(t *testing.T) {
		thief := *thieves.Nodes[0]
		thief.Dir = c.Nodes[0].Dir
		mustSay(t, refusal(t, thieves, &thief, 1), "locked", thief.Dir)
	})
	t.Run("on the directory of another node", func(t *testing.T) {
		c.Kill(c.Nodes[1])
		thief := *thieves.Nodes[0]
		thief.Dir = c.Nodes[1].Dir
		mustSay(t, refusal(t, thieves, &thief, 1), "belongs to node 2", thief.Dir)
		c.StartAll()
		c.Ready()
	})
	t.Run("on a port in use", func(t *testing.T) {
		c.Kill(c.Nodes[0])
		l, err := net.Listen("tcp", c.Nodes[0].Client)
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		mustSay(t, refusal(t, c, c.Nodes[0], 1), c.Nodes[0].Client, "in use")
	})
	t.Run("with a bad configuration", func(t *testing.T) {
		bad := filepath.Join(t.TempDir(), "bad.toml")
		text := "[cluster]\nid = \"test\"\nmoon = 1\n[[member]]\nid = 1\npeer = \"nowhere\"\n"
		if err := os.WriteFile(bad, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		cmd := c.Command(c.Nodes[0])
		cmd.Args[2] = bad
		out, err := cmd.CombinedOutput()
		if code := proctest.ExitCode(err); code != 2 {
			t.Errorf("exit code %d, want 2", code)
		}
		mustSay(t, string(out), "bad.toml:3", "moon", "bad.toml:6", "nowhere")
	})
}

// A node of another cluster that is pointed at this one is refused on both sides, and the cluster
// goes on.
func TestForeignClusterIsRefused(t *testing.T) {
	proctest.Long(t)
	t.Parallel()
	binary := proctest.Self(t)
	c := proctest.New(t, binary, 3, "")
	c.StartAll()
	c.Ready()
	var k count
	k.add(t, c.Nodes[0], 10)
	c.Kill(c.Nodes[2]) // its addresses are free for the foreign one
	foreign := proctest.NewWith(t, binary, "other", c.Members(), "")
	foreign.Start(foreign.Nodes[2])
	for _, n := range []*proctest.Node{foreign.Nodes[2], c.Nodes[0]} {
		c.Await("the log tells of the foreign cluster", func() bool {
			log, err := os.ReadFile(n.Log)
			return err == nil && bytes.Contains(log, []byte("other")) &&
				bytes.Contains(log, []byte("cluster"))
		})
	}
	foreign.Kill(foreign.Nodes[2])
	c.StartAll()
	c.Ready()
	k.check(t, agree(t, c))
}

func TestTerminateIsClean(t *testing.T) {
	t.Parallel()
	c := proctest.New(t, proctest.Self(t), 3, "")
	c.StartAll()
	c.Ready()
	for _, n := range c.Nodes {
		if err := n.Signal(syscall.SIGTERM); err != nil {
			t.Fatal(err)
		}
		if code := c.Wait(n); code != 0 {
			t.Errorf("node %d ended with exit code %d", n.ID, code)
		}
	}
}
