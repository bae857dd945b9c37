package vet_test

import (
	"os"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/connectraft/connect/internal/check/vet"
)

// The connect binary may analyze a service that uses another release of Connect, whose signatures are spelled differently.
func TestTypeAliasInConnectSignature(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	err := os.CopyFS(dir, fstest.MapFS{
		"go.mod": {Data: []byte("module github.com/connectraft/connect\ngo 1.27\n")},
		"statemachine/machine.go": {Data: []byte(`package statemachine
			type On[S any] interface{}
			type Alias[S any] = On[S]
			func NewMachine[S any](func() S, ...Alias[S]) any { return nil }`)},
		"example/exit/exit.go": {Data: []byte(`package exit
			import ("os"; "github.com/connectraft/connect/statemachine")
			var Machine = statemachine.NewMachine(func() int { os.Exit(1); return 0 })`)},
	})
	if err != nil {
		t.Fatal(err)
	}
	findings, err := vet.Check(t.Context(), dir, "./...")
	if err != nil || len(findings) != 1 || !strings.Contains(findings[0].Problem, "os.Exit") {
		t.Errorf("got %v, %v, want one finding for os.Exit", findings, err)
	}
}
