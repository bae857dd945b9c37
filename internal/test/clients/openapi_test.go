package clients

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/connectraft/connect/internal/test/harness"
	"github.com/connectraft/connect/internal/test/porttest"
	"github.com/connectraft/connect/internal/test/proctest"
)

// TestTypeScriptClient generates types from /openapi.json, compiles openapi.mts with them, and runs it against three nodes.
// Unlike the tests of Redis clients, it fails if its packages are not installed.
func TestTypeScriptClient(t *testing.T) {
	t.Parallel()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	modules, err := filepath.Abs("internal/test/clients/node_modules")
	must(err)
	if _, err := os.Stat(filepath.Join(modules, "openapi-fetch")); err != nil {
		t.Fatalf("run npm install --no-package-lock in internal/test/clients: %v", err)
	}
	dir := t.TempDir()
	source, err := os.ReadFile("internal/test/clients/openapi.mts")
	must(err)
	must(os.WriteFile(filepath.Join(dir, "openapi.mts"), source, 0o600))
	must(os.Symlink(modules, filepath.Join(dir, "node_modules")))

	const token = "0123456789abcdef0123456789abcdef"
	users := filepath.Join(dir, "users.toml")
	user := fmt.Appendf(nil, "[[user]]\nname = \"web\"\nrole = \"write\"\ntoken = \"sha256:%x\"\n", sha256.Sum256([]byte(token)))
	must(os.WriteFile(users, user, 0o600))
	var nodes []harness.Member
	var urls []string
	for range 3 {
		a := porttest.Addresses(t, 4)
		nodes = append(nodes, harness.Member{Client: a[0], Peer: a[1], Admin: a[2], HTTP: a[3]})
		urls = append(urls, "http://"+a[3])
	}
	binary := proctest.Build(t, "./internal/test/cmd/jsontypes")
	proctest.NewWith(t, binary, "test", nodes, fmt.Sprintf("[access]\nusers = %q\n", users)).StartSteady()

	for _, args := range [][]string{
		{"curl", "-fsS", "--noproxy", "*", "--oauth2-bearer", token, "-O", urls[0] + "/openapi.json"},
		{"node_modules/.bin/openapi-typescript", "openapi.json", "-o", "api.ts"},
		{"node_modules/typescript-7/bin/tsc", "--strict", "--skipLibCheck", "--module", "nodenext", "--types", "node", "openapi.mts"},
		append([]string{"node", "openapi.mjs", token}, urls...),
	} {
		step := command(t, args[0], args[1:]...)
		step.Dir = dir
		run(t, step)
	}
}
