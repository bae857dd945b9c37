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

// drill is a cluster of processes and an operator's shell. All paths need quoting, and the shell runs in an empty directory,
// so a command works only if its arguments are complete.
type drill struct {
	*proctest.Cluster
	t      *testing.T
	home   string // the operator's files
	flags  string // CLI flags for connecting to the cluster
	secure bool
	shown  string // output of the last command
	// beforePoll, if set, runs before each poll for advice, to sustain a transient fault.
	beforePoll func()
}

// smallSegments is the default row.config. It speeds up startup, at which a node fills four segments with zeros.
const smallSegments = "[log]\nsegment = \"256KiB\"\n[limits]\nentry = \"32KiB\"\ncommand = \"32KiB\"\n"

// newDrill starts a cluster, and returns when it has acknowledged one write and registered the directories of its members.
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
	d.MayWarn = true // some services have deliberate bugs
	d.must(os.Symlink(d.Config, d.file("cluster.toml")))
	d.flags = " --config " + overview.ShellQuote(d.file("cluster.toml"))
	if r.secure {
		d.mustRun("connect cert" + d.flags)
		d.must(os.WriteFile(d.file("users.toml"), []byte(users), 0o600))
		d.must(os.WriteFile(d.file("token"), []byte(secret), 0o600))
		d.flags += " --token-file " + overview.ShellQuote(d.file("token"))
	}
	if r.hasTable {
		for _, n := range d.Nodes {
			d.enableBug(n, usesTable)
		}
	}
	d.StartAll()
	d.connect("status --wait --timeout " + waittest.Max.String())
	if r.secure {
		d.Await("the directories are registered", func() bool {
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

// try runs a shell command, and returns its exit code.
func (d *drill) try(line string) int {
	shell := exec.CommandContext(d.t.Context(), "bash", "--posix", "-c", line)
	shell.Dir, shell.Env = d.file("bin"), []string{"PATH=" + d.file("bin"), "GOMAXPROCS=1"}
	out, err := shell.CombinedOutput()
	d.shown = string(out)
	return proctest.ExitCode(err)
}

// mustRun runs a shell command, and fails the test unless it succeeds.
func (d *drill) mustRun(line string) {
	d.t.Helper()
	code := d.try(line)
	d.t.Logf("$ %s\n%s", line, d.shown)
	if code != 0 {
		d.t.Fatalf("exit code %d", code)
	}
}

// connect runs a connect subcommand against the cluster.
func (d *drill) connect(args string) {
	d.t.Helper()
	d.mustRun("connect " + args + d.flags)
}

// printed returns the line of the last output that has the given prefix.
func (d *drill) printed(prefix string) string {
	d.t.Helper()
	for line := range strings.Lines(d.shown) {
		if line = strings.TrimSpace(line); strings.HasPrefix(line, prefix) {
			return line
		}
	}
	d.t.Fatalf("no line begins with %q:\n%s", prefix, d.shown)
	return ""
}

// await waits for a condition. On failure it logs the output of the last command.
func (d *drill) await(what string, condition func() bool) {
	d.t.Helper()
	held := false
	defer func() {
		if !held {
			d.t.Logf("last output:\n%s", d.shown)
		}
	}()
	d.Await(what, func() bool {
		if held = condition(); !held {
			time.Sleep(100 * time.Millisecond) // poll slowly, because each poll starts a process
		}
		return held
	})
}

// awaitAdvice waits until connect status reports a situation with the given text, and returns the suggested command.
func (d *drill) awaitAdvice(s overview.Situation, text string) (command string) {
	d.t.Helper()
	advice := regexp.MustCompile(`(?m)^  \[` + string(s) + `\] .*` + regexp.QuoteMeta(text) + `.*\n(?:    (.*)\n)?`)
	d.await(fmt.Sprintf("connect status reports %s with %q", s, text), func() bool {
		if d.beforePoll != nil {
			d.beforePoll()
		}
		d.try("connect status" + d.flags)
		return advice.MatchString(d.shown)
	})
	d.t.Logf("$ connect status\n%s", d.shown)
	return advice.FindStringSubmatch(d.shown)[1]
}

// awaitHealthy waits until connect status reports no problems, and checks that the cluster kept its first write and accepts another.
func (d *drill) awaitHealthy() {
	d.t.Helper()
	d.await("the cluster is healthy", func() bool { return d.try("connect status"+d.flags) == 0 && !strings.Contains(d.shown, "\n  [") })
	if count := d.write(); count < 2 {
		d.t.Errorf("counter = %d, want at least 2: an acknowledged write was lost", count)
	}
}

// write increments the counter through a running node, and returns its value. It retries while the cluster rejects the write.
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

// send sends a command to a node, and returns the reply, or "" if there is none.
func (d *drill) send(n *proctest.Node, command string) string {
	conn, err := resptest.Dial(n.Client)
	if err != nil {
		return ""
	}
	defer conn.Close()
	if d.secure {
		_, _ = conn.Do("auth ann "+secret, waittest.Timeout) // if this fails, so does the next command
	}
	reply, _ := conn.Do(command, waittest.Timeout)
	return reply
}
