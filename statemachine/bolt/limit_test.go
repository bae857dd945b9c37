//go:build linux && (amd64 || arm64)

package bolt_test

import (
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"testing"

	"github.com/connectraft/connect/internal/test/fulltest"
)

// TestAddressSpaceLimit opens many states with 8 GiB of free address space, and checks that enough remains for the heap. The limit
// applies to the whole process, so the test runs in a child process.
func TestAddressSpaceLimit(t *testing.T) {
	fulltest.Only(t)
	const child = "BOLT_TEST_LIMIT"
	if os.Getenv(child) == "" {
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", "-test.timeout=5m")
		cmd.Env = append(os.Environ(), child+"=1")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return
	}
	statm, err := os.ReadFile("/proc/self/statm")
	must(t, err)
	var pages uint64
	_, err = fmt.Sscan(string(statm), &pages)
	must(t, err)
	var limit syscall.Rlimit
	must(t, syscall.Getrlimit(syscall.RLIMIT_AS, &limit))
	limit.Cur = min(limit.Cur, pages*uint64(os.Getpagesize())+8<<30)
	must(t, syscall.Setrlimit(syscall.RLIMIT_AS, &limit))
	for range 20 {
		m, _, err := open(t, t.TempDir())
		must(t, err)
		fill(t, m, "a", 10)
	}
	mapping, err := syscall.Mmap(-1, 0, 4<<30, syscall.PROT_NONE, syscall.MAP_PRIVATE|syscall.MAP_ANON)
	if err != nil {
		t.Fatalf("less than half of the address space remains: %v", err)
	}
	must(t, syscall.Munmap(mapping))
}
