package proctest

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/waittest"
)

// Operator runs the command line against clusters.
type Operator struct {
	T      testing.TB
	Binary string
}

// NewOperator builds the command line; path leads to cmd/connect.
func NewOperator(t testing.TB, path string) *Operator {
	t.Helper()
	return &Operator{t, Build(t, path)}
}

// Try runs a command, whose arguments are split by [Words], and returns its exit code and its output.
func (o *Operator) Try(args ...string) (code int, said string) {
	var out bytes.Buffer
	cmd := exec.Command(o.Binary, Unhurried(Words(strings.Join(args, " ")))...)
	cmd.Stdout, cmd.Stderr = &out, &out
	code = ExitCode(cmd.Run())
	return code, out.String()
}

// Words splits a command line at spaces, except for those in the path of the temporary directory. It removes the single quotes that
// connect prints around such a path.
func Words(line string) []string {
	const protectedSpace = "\x00" // no argument can contain it
	line = strings.ReplaceAll(line, `'\''`, "'")
	for _, root := range []string{os.Getenv("GOTMPDIR"), os.TempDir()} {
		target, _ := filepath.EvalSymlinks(root) // the path of the test binary has no links
		for _, path := range []string{filepath.Clean(root), filepath.Clean(target)} {
			line = strings.ReplaceAll(line, path, strings.ReplaceAll(path, " ", protectedSpace))
		}
	}

	words := strings.Fields(line)
	for i, word := range words {
		words[i] = strings.ReplaceAll(strings.Trim(word, "'"), protectedSpace, " ")
	}
	return words
}

// Unhurried adds a long --timeout to the arguments of a command that waits for the cluster and would give up after 30 s,
// unless they have one.
func Unhurried(args []string) []string {
	line := strings.Join(args, " ") + " "
	if !waits.MatchString(line) || strings.Contains(line, " --timeout") {
		return args
	}
	return append(slices.Clone(args), "--timeout="+waittest.Max.String())
}

var waits = regexp.MustCompile(`^(status .*--wait|group create|group remove|transfer|drain) `)

// Run runs a command and fails the test unless it succeeds.
func (o *Operator) Run(args ...string) string {
	o.T.Helper()
	begin := time.Now()
	code, said := o.Try(args...)
	o.T.Logf("connect %s: exit code %d after %v\n%s", strings.Join(args, " "), code,
		time.Since(begin).Round(time.Millisecond), said)
	if code != 0 {
		o.T.FailNow()
	}
	return said
}
