package situations

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/test/disktest"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/resptest"
	"github.com/connectraft/connect/internal/test/waittest"
)

// drill is a cluster of processes, and an operator with a shell. The operator's paths all need quotes, and the shell runs in
// an empty directory, so a command works only if it names everything.
type drill struct {
	*proctest.Cluster
	t      *testing.T
	home   string // the operator's files
	flags  string // with which the operator reaches the cluster
	secure bool
	shown  string // what the last command has printed
	// meanwhile keeps up a cause that would pass, before each look for the advice; nil = none.
	meanwhile func()
}

// smallSegments is for rows without a configuration of their own. A node fills four segments with zeros when it starts.
const smallSegments = "[log]\nsegment = \"256KiB\"\n[limits]\nentry = \"32KiB\"\ncommand = \"32KiB\"\n"

// newDrill starts a cluster, and returns when it has acknowledged one write and knows the directories of its members.
func newDrill(t *testing.T, r *row) *drill {
	d := &drill{t: t, secure: r.secure, home: filepath.Join(t.TempDir(), "Ann's files")}
	d.must(os.MkdirAll(filepath.Join(d.home, "bin"), 0o700))
	d.must(os.Symlink(proctest.Build(t, "../../../cmd/connect"), filepath.Join(d.home, "bin", "connect")))
	config := fmt.Sprintf("[raft]\ntick = \"%v\"\nreplace_after = %q\nbalance = false\n%s",
		disktest.Tick(40*time.Millisecond), cmp.Or(r.replaceAfter, "1s"), cmp.Or(r.config, smallSegments))
	if r.secure {
		config += fmt.Sprintf("[tls]\ncert = %q\nkey = %q\nca = %q\nclients = \"off\"\n[access]\nusers = %q\n",
			d.file("node-{id}.crt"), d.file("node-{id}.key"), d.file("ca.crt"), d.file("users.toml"))
	}
	d.Cluster = proctest.New(t, proctest.Self(t), cmp.Or(r.nodes, 3), config)
	d.must(os.Symlink(d.Config, d.file("cluster.toml")))
	d.flags = " --config " + overview.ShellQuote(d.file("cluster.toml"))
	if r.secure {
		d.paste("connect cert" + d.flags)
		d.must(os.WriteFile(d.file("users.toml"), []byte(users), 0o600))
		d.must(os.WriteFile(d.file("token"), []byte(secret), 0o600))
		d.flags += " --token-file " + overview.ShellQuote(d.file("token"))
	}
	d.StartAll()
	d.connect("status --wait --timeout " + waittest.Max.String())
	if r.secure {
		d.Await("the cluster knows the directories", func() bool {
			return d.try("connect member list --json"+d.flags) == 0 && strings.Count(d.shown, `"incarnation"`) == len(d.Nodes)
		})
	} else {
		d.AwaitVoters()
	}
	d.write()
	return d
}

func (d *drill) file(name string) string { return filepath.Join(d.home, name) }

func (d *drill) must(err error) {
	d.t.Helper()
	if err != nil {
		d.t.Fatal(err)
	}
}

// try gives a line to a shell, and returns its exit code.
func (d *drill) try(line string) int {
	shell := exec.CommandContext(d.t.Context(), "/bin/sh", "-c", line)
	shell.Dir, shell.Env = d.file("bin"), []string{"PATH=" + d.file("bin"), "GOMAXPROCS=1"}
	out, err := shell.CombinedOutput()
	d.shown = string(out)
	return proctest.ExitCode(err)
}

// paste gives a line to a shell, and fails the test unless it succeeds.
func (d *drill) paste(line string) {
	d.t.Helper()
	code := d.try(line)
	d.t.Logf("$ %s\n%s", line, d.shown)
	if code != 0 {
		d.t.Fatalf("exit code %d", code)
	}
}

// connect runs a command of the operator's own on the cluster.
func (d *drill) connect(words string) {
	d.t.Helper()
	d.paste("connect " + words + d.flags)
}

// printed returns the line of the last output that begins with some words.
func (d *drill) printed(begin string) string {
	d.t.Helper()
	for line := range strings.Lines(d.shown) {
		if line = strings.TrimSpace(line); strings.HasPrefix(line, begin) {
			return line
		}
	}
	d.t.Fatalf("no line begins with %q:\n%s", begin, d.shown)
	return ""
}

// await waits for a condition, and shows the output of the last command if that is in vain.
func (d *drill) await(what string, condition func() bool) {
	d.t.Helper()
	held := false
	defer func() {
		if !held {
			d.t.Logf("last shown:\n%s", d.shown)
		}
	}()
	d.Await(what, func() bool {
		if held = condition(); !held {
			time.Sleep(100 * time.Millisecond) // the pace of the poll: each one starts a process
		}
		return held
	})
}

// advised waits until connect status names a situation with some words, and returns its command.
func (d *drill) advised(s overview.Situation, words string) (command string) {
	d.t.Helper()
	advice := regexp.MustCompile(`(?m)^  \[` + string(s) + `\] .*` + regexp.QuoteMeta(words) + `.*\n(?:    (.*)\n)?`)
	d.await(fmt.Sprintf("connect status names %s with %q", s, words), func() bool {
		if d.meanwhile != nil {
			d.meanwhile()
		}
		d.try("connect status" + d.flags)
		return advice.MatchString(d.shown)
	})
	d.t.Logf("$ connect status\n%s", d.shown)
	return advice.FindStringSubmatch(d.shown)[1]
}

// awaitWell waits until connect status has nothing to say, and checks that the cluster has its first write and takes another.
func (d *drill) awaitWell() {
	d.t.Helper()
	d.await("the cluster is well", func() bool { return d.try("connect status"+d.flags) == 0 && !strings.Contains(d.shown, "\n  [") })
	if count := d.write(); count < 2 {
		d.t.Errorf("the counter is at %d: an acknowledged write is lost", count)
	}
}

// write has a running node increment the counter, and returns its value. A cluster in trouble may refuse that for a while.
func (d *drill) write() (count int) {
	d.t.Helper()
	d.await("a write is acknowledged", func() bool {
		for _, n := range d.Nodes {
			if _, err := fmt.Sscanf(d.send(n, "incr"), ":%d", &count); err == nil {
				return true
			}
		}
		return false
	})
	return count
}

// send gives a command to a node, and returns the reply, or "" if there is none.
func (d *drill) send(n *proctest.Node, command string) string {
	conn, err := resptest.Dial(n.Client)
	if err != nil {
		return ""
	}
	defer conn.Close()
	if d.secure {
		_, _ = conn.Do("auth ann "+secret, waittest.Timeout) // the next reply shows a failure
	}
	reply, _ := conn.Do(command, waittest.Timeout)
	return reply
}
