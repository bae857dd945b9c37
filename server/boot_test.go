package server_test

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/security/access"
	"github.com/connectraft/connect/internal/security/certs"
	"github.com/connectraft/connect/internal/system/vfs"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/wal"
)

// bootFixture is a directory with a cluster file, and the log of the program that runs there.
type bootFixture struct {
	t   *testing.T
	dir string
	cfg *config.Config
}

// newBootFixture writes a cluster file with more appended. DIR in more is replaced by the directory.
func newBootFixture(t *testing.T, more string) *bootFixture {
	b := &bootFixture{t: t, dir: t.TempDir()}
	text, err := os.ReadFile(writeConfig(t, b.dir, strings.ReplaceAll(more, "DIR", filepath.ToSlash(b.dir))))
	b.must(err)
	b.cfg, err = config.Parse("cluster.toml", text, config.Overrides{})
	b.must(err)
	return b
}

func (b *bootFixture) must(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

func (b *bootFixture) path(name string) string { return filepath.Join(b.dir, name) }

// replaceFile replaces a file atomically.
func (b *bootFixture) replaceFile(name string, text []byte) {
	b.must(os.WriteFile(b.path("next"), text, 0o600))
	b.must(os.Rename(b.path("next"), b.path(name)))
}

func (b *bootFixture) log() string {
	text, _ := os.ReadFile(b.path("log"))
	return string(text)
}

func (b *bootFixture) start(args ...string) *program {
	log, err := os.Create(b.path("log"))
	b.must(err)
	defer log.Close()
	self, err := os.Executable()
	b.must(err)
	cmd := exec.Command(self, append([]string{"-config", b.path("cluster.toml"), "-wait", "1h"}, args...)...)
	cmd.Env, cmd.Stderr = append(os.Environ(), asProgram+"=1", access.TokenFileVariable+"="+b.path("token")), log
	return launchProgram(b.t, b.cfg, cmd)
}

func (b *bootFixture) awaitLog(p *program, substring string) {
	b.t.Helper()
	p.within("the log has "+substring, func() bool { return strings.Contains(b.log(), substring) })
}

// The test holds the ports and the directory, like a previous process, and releases them one at a time.
func TestBootWaitsForPortsAndDirectory(t *testing.T) {
	t.Parallel()
	b := newBootFixture(t, "")
	self := b.cfg.Self()
	held := map[string]net.Listener{}
	for _, address := range []string{self.Admin, self.Client, self.Peer} {
		l, err := net.Listen("tcp", address)
		b.must(err)
		defer l.Close()
		held[address] = l
	}
	b.must(os.Symlink(b.path("disk"), b.cfg.Node.Data))
	p := b.start("-level", "error")
	awaitCause := func(substring string) {
		t.Helper()
		p.within("/readyz reports "+substring, func() bool {
			code, text := p.get("/readyz")
			return code == http.StatusServiceUnavailable && strings.HasPrefix(text, "cannot start yet: ") && strings.Contains(text, substring)
		})
		if code, text := p.get("/healthz"); code != http.StatusOK {
			t.Errorf("/healthz = %d, want 200: %s", code, text)
		}
	}
	b.awaitLog(p, self.Admin)
	b.must(held[self.Admin].Close())
	for _, address := range []string{self.Client, self.Peer} {
		awaitCause(address)
		b.must(held[address].Close())
	}
	awaitCause(syscall.ENOENT.Error())
	b.must(os.MkdirAll(b.path("late/wal"), 0o700))
	lock, err := wal.Lock(vfs.OS{}, b.path("late/wal"))
	b.must(err)
	b.must(os.Rename(b.path("late"), b.path("disk")))
	awaitCause("locked")
	if _, err := os.Stat(b.path("disk/snap")); err == nil {
		t.Error("the node has opened the snapshots of a directory that another process has locked")
	}
	b.must(lock.Close())
	p.awaitReady()
	if got := p.do("incr", waitMax); got != ":1" {
		t.Errorf("incr = %s, want :1", got)
	}
}

func TestBootWaitsForCredentials(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	b := newBootFixture(t, "[tls]\ncert = \"DIR/cert\"\nkey = \"DIR/key\"\nca = \"DIR/ca\"\noperators = \"optional\"\n"+
		"[access]\nusers = \"DIR/users\"\n")
	authority, ca, err := certs.NewAuthority("test")
	b.must(err)
	own, err := authority.Issue(certs.NodeName("test", 1), nil)
	b.must(err)
	other, err := authority.Issue(certs.NodeName("test", 2), nil)
	b.must(err)
	token := access.NewToken()
	users := fmt.Appendf(nil, "[[user]]\nname = \"ops\"\nrole = \"admin\"\ntoken = %q\n", access.HashToken(token))
	good := map[string][]byte{"ca": ca.Cert, "cert": own.Cert, "key": own.Key, "users": users, "token": []byte(token)}
	for name, text := range good {
		b.replaceFile(name, text)
	}
	for _, c := range []struct {
		file string
		text []byte // nil = the file is missing
		code int    // the exit code when the wait times out
	}{
		{"cert", nil, 2}, {"key", other.Key, 2}, {"ca", ca.Cert[:100], 2},
		{"users", nil, 2}, {"users", []byte{}, 2}, {"token", nil, 1}, {"token", []byte{}, 1},
	} {
		if b.replaceFile(c.file, c.text); c.text == nil {
			b.must(os.Remove(b.path(c.file)))
		}
		if code := b.start("-wait", "1ms").end(waitMax); code != c.code {
			t.Errorf("%s: exit code %d after the wait timed out, want %d: %s", c.file, code, c.code, b.log())
		}
		p := b.start("-format", "json")
		b.awaitLog(p, `"msg":"cannot start yet`)
		b.replaceFile(c.file, good[c.file])
		p.awaitReady()
		p.signal(syscall.SIGKILL)
		p.end(waitMax)
	}

	b.replaceFile("cert", other.Cert)
	b.replaceFile("key", other.Key)
	if code := b.start().end(waitMax); code != 2 || strings.Contains(b.log(), "cannot start yet") {
		t.Errorf("the certificate of another node: exit code %d, want 2 at once: %s", code, b.log())
	}
}

func TestSignalEndsTheWaitAtBoot(t *testing.T) {
	t.Parallel()
	for _, missing := range []string{"[tls]\ncert = \"DIR/cert\"\nkey = \"DIR/key\"\nca = \"DIR/ca\"\n", "[access]\nusers = \"DIR/users\"\n"} {
		b := newBootFixture(t, missing)
		p := b.start()
		b.awaitLog(p, "cannot start yet")
		p.signal(syscall.SIGTERM)
		if code := p.end(waitMax); code != 0 {
			t.Errorf("exit code %d, want 0: %s", code, b.log())
		}
	}
}

func TestBootFailsImmediatelyOnInvalidFlags(t *testing.T) {
	t.Parallel()
	b := newBootFixture(t, "")
	for _, c := range []struct {
		flag, value string
		code        int
	}{
		{"-wait", "soon", 2}, {"-wait", "-1s", 2}, {"-id", "7", 2}, {"-config", b.path("missing.toml"), 2},
		{"-data", b.path("cluster.toml"), 1},
	} {
		if code := b.start(c.flag, c.value).end(waitMax); code != c.code || strings.Contains(b.log(), "cannot start yet") {
			t.Errorf("%s %s: exit code %d, want %d at once: %s", c.flag, c.value, code, c.code, b.log())
		}
	}
}
