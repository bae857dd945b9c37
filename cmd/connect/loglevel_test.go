package main_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/test/porttest"
)

func TestLogLevel(t *testing.T) {
	t.Parallel()
	f := newFake(t, 3, 1)
	f.set(func() {
		for _, n := range f.nodes {
			n.log.Level = "info"
		}
	})
	one := "--admin=" + f.address(1)
	for _, step := range []struct {
		args []string
		want string
	}{
		{nil, "member 1: info\nmember 2: info\nmember 3: info\n"},
		{[]string{"debug", "2"}, "member 2: debug\n"},
		{[]string{"warn", "1", "3"}, "member 1: warn\nmember 3: warn\n"},
		{nil, "member 1: warn\nmember 2: debug\nmember 3: warn\n"},
		{[]string{"info"}, "member 1: info\nmember 2: info\nmember 3: info\n"},
	} {
		if r := expect(t, 0, append([]string{"log", "level", one}, step.args...)...); r.stdout != step.want {
			t.Errorf("log level %v printed %q, want %q", step.args, r.stdout, step.want)
		}
	}
	expect(t, 2, "log", "level", "loud", one)
	expect(t, 2, "log", "level", "info", "two", one)
	expect(t, 1, "log", "level", "info", "9", one)
}

// A removed member may still be in the cluster file. The command does not wait for it.
func TestLogLevelSkipsRemovedMember(t *testing.T) {
	t.Parallel()
	f := newFake(t, 3, 1)
	gone := f.add(t, 4, admin.StateRemoved)
	gone.server.Close()
	text, other := "[cluster]\nid = \"test\"\n", porttest.Addresses(t, 8)
	for i := range 4 {
		text += fmt.Sprintf("[[member]]\nid = %d\npeer = %q\nclient = %q\nadmin = %q\n", i+1, other[2*i], other[2*i+1],
			f.address(uint64(i+1)))
	}
	file := filepath.Join(t.TempDir(), "cluster.toml")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	expect(t, 0, "log", "level", "debug", "--config", file)
	expect(t, 1, "log", "level", "debug", "4", "--config", file)
	f.nodes[3].server.Close()
	expect(t, 1, "log", "level", "debug", "--config", file)
}
