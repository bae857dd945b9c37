package manual_test

import (
	"context"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/porttest"
	"github.com/connectraft/connect/internal/test/waittest"
)

// deployment simulates the machines of deploy.md. Each node has a loopback address, and a directory as its file system's root.
type deployment struct {
	*testing.T
	ctx         context.Context   // ends commands that hang
	dir         string            // contains all machines
	workstation string            // the service's directory
	network     string            // replaces the prefix "10.0.0."
	exports     string            // starts every shell on the workstation
	running     map[int]*exec.Cmd // by node ID
	mayMount    bool              // the test has its own mount namespace
}

// onNode is the first line of a step that runs on a node.
const onNode = "# On a node\n"

var (
	absolutePath  = regexp.MustCompile(`/(etc|var/lib|usr/local|root)/`)
	idPlaceholder = regexp.MustCompile(`\bN\b`)
	systemctl     = regexp.MustCompile(`(?m)^ *systemctl (.*) queue(?: &&)?$`)

	temporaryError = regexp.MustCompile(`request timed out|has no leader|is not connected|no response from a quorum`)
)

// newDeployment creates the tutorial's service, including its development cluster file.
func newDeployment(t *testing.T) *deployment {
	ctx, cancel := context.WithTimeout(t.Context(), 2*waittest.Max)
	t.Cleanup(cancel)

	// The number of a reserved port selects a network that no concurrent run uses, so the documented ports are free.
	port := netip.MustParseAddrPort(porttest.Address(t)).Port()
	d := &deployment{T: t, ctx: ctx, dir: t.TempDir(), running: map[int]*exec.Cmd{}, mayMount: hasOwnMounts(),
		network: fmt.Sprintf("127.%d.%d.", port/256, port%256)}
	t.Cleanup(func() {
		for id := range d.running {
			d.stop(id, syscall.SIGKILL)
			if t.Failed() {
				t.Logf("log of node %d:\n%s", id, d.read(d.root(id)+"/log"))
			}
		}
		for id := range layouts {
			d.unmountVolumes(id)
		}
	})

	d.output(exec.CommandContext(ctx, "go", "build", "-buildvcs=false", "-o", d.dir+"/bin/connect", repository+"/cmd/connect"))
	d.workstation = d.dir
	d.run("connect new queue")
	d.workstation += "/queue"
	return d
}

func (d *deployment) must(err error) {
	d.Helper()
	if err != nil {
		d.Fatal(err)
	}
}

func (d *deployment) read(path string) string {
	d.Helper()
	text, err := os.ReadFile(path)
	d.must(err)
	return string(text)
}

// section returns the text between a heading of a page and the next heading.
func (d *deployment) section(page, title string) string {
	d.Helper()
	_, text, ok := strings.Cut(d.read(filepath.Join(manual, page)), "## "+title+"\n")
	if !ok {
		d.Fatalf("%s has no section %q", page, title)
	}
	text, _, _ = strings.Cut(text, "\n##")
	return text
}

// steps returns a section's code blocks, except for sample output. It requires count blocks, so that no new step goes untested.
// A block that the page assigns to a node starts with onNode.
func (d *deployment) steps(page, title string, count int) (steps []string) {
	d.Helper()
	for _, block := range parseBlocks(d.section(page, title)) {
		switch {
		case block.language == "text":
		case block.isForNode():
			steps = append(steps, onNode+strings.TrimSpace(block.code))
		default:
			steps = append(steps, strings.TrimSpace(block.code))
		}
	}
	if len(steps) != count {
		d.Fatalf("%s: %q has %d code blocks, but the test runs %d", page, title, len(steps), count)
	}
	return steps
}

func (d *deployment) root(id int) string { return fmt.Sprintf("%s/machine%d", d.dir, id) }

// localize moves the absolute paths in text below a node's root, and fills in its ID.
func (d *deployment) localize(id int, text string) string {
	return absolutePath.ReplaceAllString(withID(id, text), d.root(id)+"$0")
}

func withID(id int, text string) string {
	return idPlaceholder.ReplaceAllString(text, strconv.Itoa(id))
}

// shell returns a command that runs script on the workstation. It inherits none of Connect's variables.
func (d *deployment) shell(script string) *exec.Cmd {
	command := exec.CommandContext(d.ctx, "bash", "-euo", "pipefail", "-c", strings.ReplaceAll(script, "10.0.0.", d.network))
	for _, variable := range os.Environ() {
		if !strings.HasPrefix(variable, "CONNECT_") {
			command.Env = append(command.Env, variable)
		}
	}
	command.Env = append(command.Env, "PATH="+d.dir+"/bin:"+os.Getenv("PATH"), "no_proxy=*", "NO_PROXY=*")
	command.Dir = d.workstation
	command.Stdin = strings.NewReader("the password of every user\n")
	command.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	command.WaitDelay = waittest.Timeout
	return command
}

// output runs a command that must succeed, and returns its standard output.
func (d *deployment) output(command *exec.Cmd) string {
	d.Helper()
	var stderr strings.Builder
	command.Stderr = &stderr
	stdout, err := command.Output()
	if err != nil {
		d.Fatalf("%v\n%v\n%s%s", command, err, stdout, &stderr)
	}
	return string(stdout)
}

// run runs a block in a new shell on the workstation.
func (d *deployment) run(block string) string {
	d.Helper()
	if strings.HasPrefix(block, onNode) {
		d.Fatalf("this block is not for the workstation:\n%s", block)
	}
	return d.output(d.shell(d.exports + "\n" + block))
}

// runRepeatable is like run, for a block that is safe to repeat. It repeats the block only after an error that an election or
// a paused node causes, so a mistake in the block still fails the test.
func (d *deployment) runRepeatable(block string) string {
	d.Helper()
	if strings.HasPrefix(block, onNode) {
		d.Fatalf("this block is not for the workstation:\n%s", block)
	}

	for poll := time.Tick(200 * time.Millisecond); ; <-poll { // d.ctx ends the loop
		out, err := d.shell(d.exports + "\n" + block).CombinedOutput()
		if err == nil {
			return string(out)
		}
		if !temporaryError.Match(out) {
			d.Fatalf("%s\n%v\n%s", block, err, out)
		}
		d.Logf("repeating %s after:\n%s", block, out)
	}
}

// runOn runs a block on each of the nodes, which have only the files that were copied to them.
func (d *deployment) runOn(block string, ids ...int) (stdout string) {
	d.Helper()
	if !strings.HasPrefix(block, onNode) {
		d.Fatalf("this block is not for a node:\n%s", block)
	}

	// Everything runs as the test's user, so the supervisor needs no account.
	const setup = "useradd() { :; }; chown() { :; }; PATH=/usr/local/bin:/usr/bin:/bin; cd /root/\n"
	actions := systemctl.FindAllStringSubmatch(block, -1)
	for _, id := range ids {
		for i, script := range systemctl.Split(block, -1) {
			script = strings.TrimSuffix(strings.TrimSpace(script), "&&") // a failure ends the test anyway
			stdout += d.output(d.shell(d.localize(id, setup+script)))
			if i < len(actions) {
				d.supervise(id, actions[i][1])
			}
		}
	}
	return stdout
}

// upload copies a file or directory from the workstation to nodes.
func (d *deployment) upload(file, destination string, ids ...int) {
	d.Helper()
	for _, id := range ids {
		to := d.localize(id, destination)
		d.must(os.MkdirAll(filepath.Dir(to), 0o700))

		// A node that is starting must not read a partly written file, because no supervisor would restart it.
		if info, err := os.Stat(to); err == nil && info.Mode().IsRegular() {
			d.run("cp " + withID(id, file) + " " + quote(to+".new"))
			d.must(os.Rename(to+".new", to))
			continue
		}
		d.run("cp -R " + withID(id, file) + " " + quote(to))
	}
}

// distribute copies those files in the table of deploy.md whose names start with prefix.
func (d *deployment) distribute(prefix string, ids ...int) {
	d.Helper()
	for row := range strings.Lines(d.section("deploy.md", "Install a node")) {
		paths := codeSpan.FindAllStringSubmatch(row, -1)
		if !strings.HasPrefix(row, "|") || len(paths) == 0 {
			continue
		}
		files, destination := paths[:len(paths)-1], paths[len(paths)-1][1]
		for _, file := range files {
			switch {
			case !strings.HasPrefix(file[1], prefix):
			case file[1] == "production.toml":
				d.uploadClusterFile(destination, ids...)
			default:
				d.upload(file[1], destination, ids...)
			}
		}
	}
}

// uploadClusterFile uploads production.toml, with the data directory moved below each node's root.
func (d *deployment) uploadClusterFile(destination string, ids ...int) {
	d.Helper()
	for _, id := range ids {
		text := absolutePath.ReplaceAllString(d.read(d.workstation+"/production.toml"), d.root(id)+"$0")
		d.must(os.WriteFile(d.dir+"/localized.toml", []byte(text), 0o600))
		d.upload(quote(d.dir+"/localized.toml"), destination, id)
	}
}

// supervise replaces systemctl.
func (d *deployment) supervise(id int, action string) {
	switch action {
	case "start", "enable --now":
		d.start(id)
	case "stop":
		d.stop(id, syscall.SIGTERM)
	case "restart":
		d.stop(id, syscall.SIGTERM)
		d.start(id)
	default:
		d.Fatalf("cannot simulate systemctl %s", action)
	}
}

// start starts a node as its installed unit specifies, unless it is running. It mounts the volumes again, as a boot would.
func (d *deployment) start(id int) {
	if d.running[id] != nil {
		return
	}
	d.mountVolumes(id)

	unit := map[string]string{}
	for line := range strings.Lines(d.read(d.root(id) + "/etc/systemd/system/queue.service")) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		unit[key] = d.localize(id, value)
	}
	d.must(os.MkdirAll(d.root(id)+"/var/lib/"+unit["StateDirectory"], 0o755))

	command := d.shell("exec " + unit["ExecStart"] + " >>" + quote(d.root(id)+"/log") + " 2>&1")
	command.Dir, command.Env = unit["WorkingDirectory"], strings.Fields(d.read(unit["EnvironmentFile"]))
	d.must(command.Start())
	d.running[id] = command
}

func (d *deployment) stop(id int, signal syscall.Signal) {
	if command := d.running[id]; command != nil {
		terminate(command, signal)
		delete(d.running, id)
	}
}

func terminate(command *exec.Cmd, signal syscall.Signal) {
	_ = command.Process.Signal(signal) // it may have exited
	_ = command.Wait()
}

// await repeats a script on the workstation until it succeeds, and returns the output of that run.
func (d *deployment) await(script string) string {
	d.Helper()
	deadline := time.After(waittest.Max)
	for poll := time.Tick(200 * time.Millisecond); ; {
		out, err := d.shell(d.exports + "\n" + script).CombinedOutput()
		if err == nil {
			return string(out)
		}
		select {
		case <-poll:
		case <-deadline:
			d.Fatalf("%s\n%v\n%s", script, err, out)
		}
	}
}
