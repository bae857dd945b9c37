package main

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/connectraft/connect/cmd/connect/internal/cli"
	"github.com/connectraft/connect/cmd/connect/internal/clusterfile"
	"github.com/connectraft/connect/cmd/connect/internal/remote"
	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/system/children"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/waittest"
)

// devFolder is the directory of a user who runs connect dev.
type devFolder struct {
	*testing.T
	dir string
}

// newDevFolder writes a cluster file with initial and joining members. Its ports are below the ephemeral range, so that nodes that
// move to higher ports do not take one that another test has reserved.
func newDevFolder(t *testing.T, initial, joining int) *devFolder {
	f := &devFolder{T: t, dir: t.TempDir()}
	for {
		base := 10_000 + 200*rand.N(50)
		text := "[cluster]\nid = \"test\"\n[raft]\nelection_ticks = 20\n[limits]\nrequest_timeout = \"1m\"\n[log]\nsegment = \"2MiB\"\n"
		for id := 1; id <= initial+joining; id++ {
			text += fmt.Sprintf("[[member]]\nid = %d\njoin = %v\n", id, id > initial)
			for i, key := range []string{"client", "peer", "admin", "http"} {
				text += fmt.Sprintf("%s = \"127.0.0.1:%d\"\n", key, base+40*i+id)
			}
		}
		f.write("cluster.toml", text)
		// The claim keeps other tests out of the whole block of ports.
		block := config.Member{Peer: fmt.Sprint("127.0.0.1:", base)}
		if claim, taken := clusterfile.ClaimPorts(append([]config.Member{block}, f.members("cluster.toml")...), nil); taken == "" {
			t.Cleanup(func() { _ = claim.Close() })
			return f
		}
	}
}

func (f *devFolder) write(name, text string) {
	f.Helper()
	path := filepath.Join(f.dir, name)
	err := os.MkdirAll(filepath.Dir(path), 0o755)
	if err == nil {
		err = cli.ReplaceFile(path, []byte(text), 0o644)
	}
	if err != nil {
		f.Fatal(err)
	}
}

func (f *devFolder) read(name string) string {
	f.Helper()
	if !filepath.IsAbs(name) {
		name = filepath.Join(f.dir, name)
	}
	text, err := os.ReadFile(name)
	if err != nil {
		f.Fatal(err)
	}
	return string(text)
}

func (f *devFolder) members(file string) []config.Member {
	f.Helper()
	cfg, err := config.Load(filepath.Join(f.dir, file), config.Overrides{NoNode: true})
	if err != nil {
		f.Fatal(err)
	}
	return cfg.Members
}

// writeService makes the folder a module with testdata/devservice, and returns the text of its main.go.
func (f *devFolder) writeService() string {
	connect, err := findDependency("")
	if err != nil {
		f.Fatal(err)
	}
	root := connect.checkout
	text := f.read(filepath.Join(root, "cmd/connect/testdata/devservice/main.go"))
	f.write("main.go", text)
	f.write("go.sum", f.read(filepath.Join(root, "go.sum")))
	f.write("go.mod", strings.Replace(f.read(filepath.Join(root, "go.mod")), modulePath, "service", 1)+
		fmt.Sprintf("\nrequire %s v0.0.0\n\nreplace %[1]s => %q\n", modulePath, root))
	return text
}

func (f *devFolder) command(args ...string) *exec.Cmd {
	command := exec.Command(proctest.Self(f), proctest.Unhurried(args)...)
	command.Dir = f.dir
	return command
}

// connect runs a command in the folder, and checks its exit code and that its output contains want.
func (f *devFolder) connect(code int, want string, args ...string) string {
	f.Helper()
	out, err := f.command(args...).CombinedOutput()
	if proctest.ExitCode(err) != code || !strings.Contains(string(out), want) {
		f.Fatalf("connect %v: %v, want exit code %d and %q:\n%s", args, err, code, want, out)
	}
	return string(out)
}

// call sends a service command to a node, and checks that the response equals want, unless want is empty.
func (f *devFolder) call(m config.Member, command, want string) {
	f.Helper()
	response, err := remote.PlainTransport().HTTP.Post("http://"+m.HTTP+"/"+command, "application/json", http.NoBody)
	if err != nil {
		f.Fatal(err)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if got := strings.TrimSpace(string(body)); err != nil || want != "" && got != want {
		f.Fatalf("%s on node %d: %s, %v, want %s", command, m.ID, got, err, want)
	}
}

// devRun is a process of connect dev.
type devRun struct {
	*devFolder
	output string    // path of the output file
	work   string    // GOTMPDIR of its go commands
	seen   int       // bytes of output that await has consumed
	signal os.Signal // what stop sends
	stop   func()
}

func (f *devFolder) dev(args ...string) *devRun {
	f.Helper()
	out, err := os.CreateTemp(f.dir, "dev*.out")
	if err != nil {
		f.Fatal(err)
	}
	defer out.Close()
	command, starter := f.command(append([]string{"dev"}, args...)...), children.New()
	command.Stdout, command.Stderr = out, out
	r := &devRun{devFolder: f, output: out.Name(), work: f.TempDir(), signal: os.Interrupt}
	// The service is linked after each edit, which is faster without debug information.
	command.Env = append(os.Environ(), "GOTMPDIR="+r.work, "GOFLAGS="+os.Getenv("GOFLAGS")+" -ldflags=-s")
	if err := starter.Start(command); err != nil {
		f.Fatal(err)
	}
	r.stop = sync.OnceFunc(func() {
		defer starter.Close()
		_ = command.Process.Signal(r.signal) // Wait reports an earlier exit
		if err := command.Wait(); err != nil || f.Failed() || testing.Verbose() {
			f.Logf("connect dev %v:\n%s", args, f.read(r.output))
			if err != nil {
				f.Error(err)
			}
		}
	})
	f.Cleanup(r.stop)
	return r
}

// await waits until connect dev has printed the texts in this order, and returns what it has printed since the previous call.
func (r *devRun) await(texts ...string) string {
	r.Helper()
	from := r.seen
	for _, text := range texts {
		err := waittest.Until(r.progress, func() bool {
			i := strings.Index(r.read(r.output)[r.seen:], text)
			if i >= 0 {
				r.seen += i + len(text)
			}
			return i >= 0
		})
		if err != nil {
			r.Fatalf("connect dev did not print %q: %v", text, err)
		}
	}
	return r.read(r.output)[from:r.seen]
}

// progress returns a value that changes with each output of connect dev, and continuously during a build, which is silent.
func (r *devRun) progress() string {
	if files, err := os.ReadDir(r.work); err == nil && len(files) > 0 {
		return fmt.Sprint("building at ", time.Now())
	}
	return r.read(r.output)
}
