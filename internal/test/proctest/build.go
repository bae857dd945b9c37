package proctest

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"sync"
	"testing"
)

var long = flag.Bool("processes", false, "also run the long tests of real processes")

// Long skips a test unless the flag -processes is given.
func Long(t testing.TB) {
	t.Helper()
	if !*long {
		t.Skip("a long test: it runs with -processes")
	}
}

// programs are the binaries that the tests of a package share.
type programs struct {
	dir  string
	mu   sync.Mutex
	made map[string]func() (string, error) // by package
}

// shared is set by Main before any test runs.
var shared *programs

// Main is for TestMain: it runs the tests, which then share the binaries that Build makes.
func Main(m *testing.M) {
	Overlap()
	dir, err := os.MkdirTemp("", "connect-programs")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	shared = &programs{dir: dir, made: map[string]func() (string, error){}}
	code := m.Run()
	if err := os.RemoveAll(dir); err != nil {
		fmt.Fprintln(os.Stderr, err)
	}
	os.Exit(code)
}

// Overlap lets four times as many parallel tests run at a time as there are processors, unless -parallel says
// otherwise. It is for TestMain of packages whose tests mostly wait for elections, disks and timeouts.
func Overlap() {
	flag.Parse()
	chosen := false
	flag.Visit(func(f *flag.Flag) { chosen = chosen || f.Name == "test.parallel" })
	if chosen {
		return
	}
	if err := flag.Set("test.parallel", strconv.Itoa(4*runtime.GOMAXPROCS(0))); err != nil {
		panic(err) // there is no such flag outside of a test binary
	}
}

// Build compiles a main package of the module and returns the path of the binary.
func Build(t testing.TB, pkg string) string {
	t.Helper()
	compile := func() (string, error) { return build(filepath.Join(t.TempDir(), "program"), pkg) }
	if shared != nil {
		compile = shared.once(pkg)
	}
	binary, err := compile()
	if err != nil {
		t.Fatal(err)
	}
	return binary
}

// once returns a function that builds a package on its first call and then repeats the result.
func (p *programs) once(pkg string) func() (string, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.made[pkg] == nil {
		binary := filepath.Join(p.dir, "program"+strconv.Itoa(len(p.made)))
		p.made[pkg] = sync.OnceValues(func() (string, error) { return build(binary, pkg) })
	}
	return p.made[pkg]
}

// build copies the binary out of the build cache. Only go run keeps binaries there; go build would link it again each time.
func build(binary, pkg string) (string, error) {
	if out, err := exec.Command("go", "run", "-exec", "cp", pkg, binary).CombinedOutput(); err != nil {
		return "", fmt.Errorf("build %s: %w\n%s", pkg, err, out)
	}
	return binary, nil
}
