package server_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/harness"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/resptest"
	"github.com/connectraft/connect/internal/test/waittest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// asProgram makes the test binary behave as a program that serves programService.
const asProgram = "CONNECT_TEST_AS_PROGRAM"

// holdRestore names a file. While it is there a state machine is very slow to restore.
const holdRestore = "CONNECT_TEST_HOLD_RESTORE"

// talker is a counter that prints as well, and whose snapshot is large.
type talker struct{ counter }

const talkerPadding = 4 << 20

func (m *talker) Apply(meta statemachine.Meta, command server.Command) (any, error) {
	text := strings.Repeat("x", 1000)
	switch command.Name() {
	case "print":
		for range 3000 {
			fmt.Println(text)
			fmt.Fprintln(os.Stderr, text)
			println(text)
		}
	case "panic":
		go panic("on purpose")
		select {}
	}
	return m.counter.Apply(meta, command)
}

func (m *talker) Snapshot(w io.Writer) error {
	if err := m.counter.Snapshot(w); err != nil {
		return err
	}
	_, err := w.Write(make([]byte, talkerPadding))
	return err
}

func (m *talker) Restore(r io.Reader) error {
	if err := binary.Read(r, binary.BigEndian, &m.n); err != nil {
		return err
	}
	if _, err := io.CopyN(io.Discard, r, talkerPadding/2); err != nil {
		return err
	}
	chunk := make([]byte, 1)
	for held := os.Getenv(holdRestore); held != ""; time.Sleep(time.Millisecond) {
		if _, err := os.Stat(held); err != nil {
			break
		}
		if _, err := io.ReadFull(r, chunk); err != nil {
			return err
		}
	}
	_, err := io.Copy(io.Discard, r)
	return err
}

func programService() server.Service {
	return server.RESP(new(talker), server.Write("incr", 1), server.Read("get", 1),
		server.Write("print", 1), server.Write("panic", 1))
}

// program is a process that serves programService as the only member of a cluster.
type program struct {
	t     *testing.T
	cfg   *config.Config
	cmd   *exec.Cmd
	ended chan struct{} // closed when it has
	err   error         // of Wait, once ended is closed
}

func startProgram(t *testing.T, path string, stdout *os.File, stderr io.Writer, environ ...string) *program {
	t.Helper()
	cfg, err := config.Load(path, config.Overrides{})
	if err != nil {
		t.Fatal(err)
	}
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(self, "-config", path)
	cmd.Env = append(append(os.Environ(), asProgram+"=1"), environ...)
	cmd.Stderr = stderr
	if stdout != nil {
		cmd.Stdout = stdout
	}
	return launchProgram(t, cfg, cmd)
}

// launchProgram starts cmd, and kills it when the test ends.
func launchProgram(t *testing.T, cfg *config.Config, cmd *exec.Cmd) *program {
	t.Helper()
	p := &program{t: t, cfg: cfg, cmd: cmd, ended: make(chan struct{})}
	if err := p.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func() {
		p.err = p.cmd.Wait()
		close(p.ended)
	}()
	t.Cleanup(func() {
		_ = p.cmd.Process.Kill()
		<-p.ended
	})
	return p
}

// get asks the admin listener; the code is 0 when there is no answer.
func (p *program) get(path string) (code int, body string) {
	code, text, _ := harness.AdminClient{Address: p.cfg.Self().Admin, Timeout: waittest.Timeout}.Do(context.Background(), path)
	return code, strings.TrimSpace(string(text))
}

func (p *program) awaitReady() {
	p.t.Helper()
	p.within("it is ready", func() bool {
		code, _ := p.get("/readyz")
		return code == http.StatusOK
	})
}

// within fails when the process ends before the condition comes true.
func (p *program) within(what string, condition func() bool) {
	p.t.Helper()
	proctest.Within(p.t, waitMax, what, func() bool {
		select {
		case <-p.ended:
			p.t.Fatalf("the process has ended before %s: %v", what, p.err)
		default:
		}
		return condition()
	})
}

// do sends a command and returns the answer, or the error of the connection.
func (p *program) do(command string, limit time.Duration) string {
	p.t.Helper()
	conn, err := resptest.Dial(p.cfg.Self().Client)
	if err != nil {
		return err.Error()
	}
	defer conn.Close()
	answer, err := conn.Do(command, limit)
	if err != nil {
		return err.Error()
	}
	return answer
}

func (p *program) signal(signals ...os.Signal) {
	p.t.Helper()
	for _, s := range signals {
		if err := p.cmd.Process.Signal(s); err != nil {
			p.t.Fatalf("%v: %v", s, err)
		}
	}
}

// end waits for the end of the process and returns its exit code.
func (p *program) end(limit time.Duration) int {
	p.t.Helper()
	select {
	case <-p.ended:
		return proctest.ExitCode(p.err)
	case <-time.After(limit):
		p.t.Fatalf("it still runs after %v", limit)
		return 0
	}
}

// TestAnAnswerDuringTheRecovery holds up a node that takes its snapshot back.
func TestAnAnswerDuringTheRecovery(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	path := writeConfig(t, dir, "[snapshot]\nentries = 1\n")
	p := startProgram(t, path, nil, os.Stderr)
	p.awaitReady()
	p.within("there is a snapshot", func() bool {
		p.do("incr", waitMax)
		files, _ := filepath.Glob(filepath.Join(dir, "data", "snap", "*.snap"))
		return len(files) > 0
	})
	before := p.do("get", waitMax)
	p.signal(syscall.SIGKILL)
	p.end(waitMax)

	held := filepath.Join(dir, "held")
	if err := os.WriteFile(held, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	p = startProgram(t, path, nil, os.Stderr, holdRestore+"="+held)
	p.within("/readyz tells the progress", func() bool {
		code, text := p.get("/readyz")
		return code == http.StatusServiceUnavailable && strings.Contains(text, "restoring the snapshot") &&
			strings.Contains(text, ": 2 of about ")
	})
	for path, want := range map[string]int{"/healthz": http.StatusOK, "/metrics": http.StatusOK,
		"/status": http.StatusServiceUnavailable, "/v1/status": http.StatusServiceUnavailable} {
		if code, text := p.get(path); code != want {
			t.Errorf("%s answers %d, want %d: %s", path, code, want, text)
		}
	}
	if conn, err := net.Dial("tcp", p.cfg.Self().Client); err == nil {
		t.Error("a client is accepted and not served")
		_ = conn.Close()
	}
	p.signal(syscall.SIGTERM)
	if code := p.end(waitMax); code != 0 {
		t.Errorf("exit code %d when it is ended meanwhile, want 0", code)
	}

	p = startProgram(t, path, nil, os.Stderr, holdRestore+"="+held)
	if err := os.Remove(held); err != nil {
		t.Fatal(err)
	}
	p.awaitReady()
	if after := p.do("get", waitMax); after != before {
		t.Errorf("get answers %s after the recovery, %s before", after, before)
	}
}

// TestWrongUsersAreAWrongConfiguration has every problem of the file of users told like those of the cluster file.
func TestWrongUsersAreAWrongConfiguration(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	users := filepath.Join(dir, "users.toml")
	if err := os.WriteFile(users, []byte("[[user]]\nname = \"web\"\nrole = \"boss\"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	var said bytes.Buffer
	p := startProgram(t, writeConfig(t, dir, fmt.Sprintf("[access]\nusers = %q\n", users)), nil, &said)
	if code := p.end(waitMax); code != 2 || !strings.HasPrefix(said.String(), users+":1: user.password: ") ||
		!strings.Contains(said.String(), "\n"+users+":3: user.role = ") {
		t.Errorf("exit code %d, want 2 and two problems in %s", code, &said)
	}
}

// TestAnAddressOfAnotherMachine serves where the address that others use belongs to a gateway.
func TestAnAddressOfAnotherMachine(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	dir := t.TempDir()
	path := writeConfig(t, dir, "")
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	cfg, err := config.Load(path, config.Overrides{})
	if err != nil {
		t.Fatal(err)
	}
	self := cfg.Self()
	mapped := strings.ReplaceAll(string(text), "127.0.0.1", "192.0.2.1") + "[listen]\npublic = true\n"
	if err := os.WriteFile(path, []byte(mapped), 0o600); err != nil {
		t.Fatal(err)
	}
	var said bytes.Buffer
	if code := startProgram(t, path, nil, &said).end(waitMax); code != 2 || !strings.Contains(said.String(), "is open") {
		t.Errorf("exit code %d, want 2 and the open ports in %s", code, &said)
	}
	p := startProgram(t, path, nil, &said, "CONNECT_START_WAIT=0", "CONNECT_LISTEN_INSECURE=true")
	if code := p.end(waitMax); code != 1 || !strings.Contains(said.String(), "listen_admin") {
		t.Errorf("exit code %d, want 1 and the key that helps in %s", code, &said)
	}
	mapped = strings.Replace(mapped, "[raft]", fmt.Sprintf(
		"listen_peer = %q\nlisten_client = %q\nlisten_admin = %q\n[raft]", self.Peer, self.Client, self.Admin), 1)
	if err := os.WriteFile(path, []byte(mapped), 0o600); err != nil {
		t.Fatal(err)
	}
	p = startProgram(t, path, nil, os.Stderr)
	p.cfg = cfg // where it listens
	p.awaitReady()
	if got := p.do("incr", waitMax); got != ":1" {
		t.Errorf("incr answers %s", got)
	}
	if _, text := p.get("/status"); !strings.Contains(text, "192.0.2.1") {
		t.Errorf("it does not tell the address that others use: %s", text)
	}
}
