package main

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"runtime/debug"
	"strconv"
	"strings"
)

const modulePath = "github.com/connectraft/connect"

// dependency is the copy of Connect that a new service uses: a checkout, or else a published version.
type dependency struct{ checkout, version string }

var (
	// releasePattern matches a tag, but not a pseudo-version or the version of a modified checkout.
	releasePattern   = regexp.MustCompile(`^v\d+\.\d+\.\d+$`)
	goVersionPattern = regexp.MustCompile(`\d+\.\d+(\.\d+)?`)
)

// findDependency returns the checkout in source, or if source is empty, the copy from which this binary was built.
func findDependency(source string) (dependency, error) {
	if source != "" {
		dir, err := filepath.Abs(source)
		if err != nil || !isCheckout(dir) {
			return dependency{}, fmt.Errorf("--source %q: want a directory that contains the go.mod of %s", source, modulePath)
		}
		return dependency{checkout: dir}, nil
	}
	var built debug.Module
	if info, ok := debug.ReadBuildInfo(); ok {
		built = info.Main
	}
	_, file, _, _ := runtime.Caller(0)
	return dependencyOfBuild(built, file)
}

// dependencyOfBuild derives the dependency from the binary's main module and this file's path at build time.
func dependencyOfBuild(built debug.Module, file string) (dependency, error) {
	dir := filepath.Dir(filepath.Dir(filepath.Dir(file)))
	switch {
	case built.Sum != "": // the go command downloaded the module
		return dependency{version: built.Version}, nil
	case filepath.IsAbs(dir) && isCheckout(dir):
		return dependency{checkout: dir}, nil
	case built.Replace == nil && releasePattern.MatchString(built.Version):
		return dependency{version: built.Version}, nil
	}
	return dependency{}, fmt.Errorf("this binary is not a release, and its source was not found: "+
		"specify a checkout of %s with --source DIR", modulePath)
}

func isCheckout(dir string) bool {
	text, _ := os.ReadFile(filepath.Join(dir, "go.mod")) // an unreadable file does not match
	firstLine, _, _ := strings.Cut(string(text), "\n")
	return strings.TrimSpace(firstLine) == "module "+modulePath
}

func goVersion() string { return goVersionPattern.FindString(runtime.Version()) }

func (d dependency) goMod(module string) string {
	text := fmt.Sprintf("module %s\n\ngo %s\n\n", module, goVersion())
	// The tool directive adds connect and its dependencies to go.sum and vendor, so that the Dockerfile can build it.
	text += fmt.Sprintf("tool %s/cmd/connect\n\n", modulePath)
	if d.checkout == "" {
		return text + fmt.Sprintf("require %s %s\n", modulePath, d.version)
	}
	dir := d.checkout
	if strings.ContainsAny(dir, " \t\"'`()[]{},") {
		dir = strconv.Quote(dir)
	}
	return text + fmt.Sprintf("require %s v0.0.0\n\nreplace %s => %s\n", modulePath, modulePath, dir)
}
