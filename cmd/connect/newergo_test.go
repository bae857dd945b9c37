package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/connectraft/connect/cmd/connect/internal/cli"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/proctest"
)

// pretendNewerGo replaces the go command with one that reports a future version, and whose export data has a future format.
func pretendNewerGo(f *devFolder) {
	original, err := exec.LookPath("go")
	if err != nil {
		f.Fatal(err)
	}
	const object = "go object linux amd64 go1.999.0\n$$B\nu\xff\x00\x00\x00\n$$\n" // unified format, version 255
	f.write("bin/export.a", fmt.Sprintf("!<arch>\n%-48s%-10d`\n%s", "__.PKGDEF", len(object), object))

	bin := filepath.Join(f.dir, "bin")
	script := fmt.Sprintf(`case "$*" in
		"env GOVERSION") echo go1.999.0 ;;
		"list -e -export "*) %q "$@" | sed 's,"Export": "[^"]*","Export": "%s/export.a",' ;;
		*) exec %[1]q "$@" ;;
		esac`, original, bin)
	if err := proctest.WriteScript(filepath.Join(bin, "go"), script); err != nil {
		f.Fatal(err)
	}
	f.Setenv("PATH", bin+string(os.PathListSeparator)+os.Getenv("PATH"))
}

func TestNewerGoIsReportedWithItsRemedy(t *testing.T) {
	fulltest.Only(t)
	const remedy = `a newer Go: to reinstall it, run "GOTOOLCHAIN=go1.999.0 go install ./cmd/connect"`
	f := newDevFolder(t, 1, 0)
	f.writeService()
	pretendNewerGo(f)

	if out := f.connect(cli.ExitUsage, remedy, "vet", "."); strings.Contains(out, "bug in Connect") {
		t.Errorf("connect vet reported a bug: %s", out)
	}
	f.dev().await(remedy)
}
