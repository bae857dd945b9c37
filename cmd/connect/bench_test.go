package main_test

import (
	"io"
	"net"
	"path/filepath"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/test/proctest"
)

// benchOutput has the fields of bench --json that the tests check.
type benchOutput struct {
	Clients       int
	Reads, Writes struct{ Count uint64 }
	Failures      []struct{ Kind string }
}

func TestBench(t *testing.T) {
	proctest.Long(t)
	t.Parallel()
	c := proctest.New(t, proctest.Build(t, "../../example/counter"), 3, "")
	config := "--config=" + filepath.Join(c.Dir, "cluster.toml")
	c.StartSteady()
	bench := func(code int, args ...string) result {
		t.Helper()
		return expect(t, code, append([]string{"bench", config, "--warmup=0s", "--duration=300ms", "--keys=10",
			"--timeout=1m"}, args...)...)
	}
	for _, args := range [][]string{
		{"--protocol=native"},
		{"--at-most-once"},
		{"--protocol=resp", "--depth=8"},
		{"--rate=100"},
		{"--protocol=resp", "--rate=100", "--clients=7"},
	} {
		r := bench(0, append(args, "--json", "--write=incr", "--read=get")...)
		m := decode[benchOutput](t, strings.TrimSpace(r.stdout))
		if m.Reads.Count+m.Writes.Count == 0 || len(m.Failures) > 0 || m.Clients == 0 {
			t.Errorf("%q printed %s", args, r.stdout)
		}
	}
	if r := bench(0, "--write=incr", "--reads=0"); !strings.Contains(r.stdout, " requests per second for ") ||
		strings.Contains(r.stdout, "reads") || !strings.Contains(r.stderr, "with prefix connect-bench:") {
		t.Errorf("stdout = %q, stderr = %q", r.stdout, r.stderr)
	}
	if r := bench(0, "--write=", "--read=get", "--reads=100"); strings.Contains(r.stderr, "writing") {
		t.Errorf("read-only load: stderr = %q, want no mention of writing", r.stderr)
	}
	for _, protocol := range []string{"native", "resp"} {
		r := bench(1, "--protocol", protocol)
		if !strings.Contains(r.stderr, "set") || !strings.Contains(r.stderr, "--write") || r.stdout != "" {
			t.Errorf("service without set: stderr = %q, want a hint about --write", r.stderr)
		}
	}
}

func TestBenchUsage(t *testing.T) {
	t.Parallel()
	for _, test := range []struct{ flag, want string }{
		{"--protocol=http", "want native or resp"},
		{"--prefix=", "application keys"},
		{"--reads=101", "want 0 to 100"},
		{"--clients=-1", "--clients -1"},
		{"--rate=-1", "--rate -1"},
		{"--rate=NaN", "--rate NaN"},
		{"--duration=0s", "--duration"},
		{"--write=", "empty command"},
		{`--read=get "x`, "unbalanced quotes"},
	} {
		if r := expect(t, 2, "bench", "--admin=127.0.0.1:1", test.flag); !strings.Contains(r.stderr, test.want) {
			t.Errorf("%s printed %q", test.flag, r.stderr)
		}
	}
}

// The hint depends on why the first request is rejected.
func TestBenchHintsAfterRejection(t *testing.T) {
	t.Parallel()
	for response, help := range map[string]string{
		"-NOAUTH Authentication required.": "\nnothing was measured; $CONNECT_USER and $CONNECT_PASSWORD set the credentials\n",
		"-ERR unknown command 'set'":       "\nnothing was measured; if the service has no such command, specify its commands with --write and --read\n",
		"-DISKFULL no room":                "\nnothing was measured\n",
	} {
		f := newFake(t, 1, 1)
		clients, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer clients.Close()
		go func() {
			for {
				conn, err := clients.Accept()
				if err != nil {
					return
				}
				_, _ = conn.Read(make([]byte, 4<<10))
				_, _ = io.WriteString(conn, response+"\r\n")
				_ = conn.Close()
			}
		}()
		f.set(func() { f.groups[1].Voters[0].Client = clients.Addr().String() })
		r := expect(t, 1, "bench", "--protocol=resp", "--admin="+f.address(1))
		if !strings.Contains(r.stderr, "connect bench: "+response[1:]+help) {
			t.Errorf("after %q bench printed %q", response, r.stderr)
		}
	}
}
