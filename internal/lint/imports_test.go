package lint_test

import (
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// layers lists directories from the bottom layer to the top. A package belongs to the nearest listed directory. Except in its
// tests, it may import only from its own layer and lower ones.
var layers = [][]string{
	{"internal/system"},
	{"internal/engine/applyerror", "internal/engine/shard", "internal/engine/firstbyte", "internal/state"},
	{"internal/engine/identity/clusterid", "internal/engine/identity/generation", "internal/engine/identity/replicaid", "internal/security/certs"},
	{"internal/state/boltfile", "internal/state/diskstate", "snap", "statemachine", "transport", "wal"},
	{"internal/check/divergence", "internal/engine", "internal/engine/cluster/placement"},
	{"internal/engine/cluster", "internal/engine/sim"},
	{"node/internal"},
	{"node"},
	{"client", "config", "internal/protocol", "internal/security"},
	{"internal/operate", "internal/check", "node/backup"},
	{"server/internal/commands", "server/internal/request"},
	{"server/internal"},
	{"server"},
	{"cmd", "example"},
	harnesses,
}

// harnesses exist only to test other packages. They form the top layer, so no service links them.
var harnesses = []string{"internal/lint", "internal/test", "scripts", "statemachine/smtest"}

func isHarness(pkg string) bool { return within(pkg, harnesses...) }

// within reports whether a package is one of the directories or lies below one.
func within(pkg string, dirs ...string) bool {
	return slices.ContainsFunc(dirs, func(dir string) bool { return pkg == dir || strings.HasPrefix(pkg, dir+"/") })
}

// layerOf returns the index of a package's layer, or -1 if it has none.
func layerOf(pkg string) int {
	for dir := pkg; dir != "."; dir = path.Dir(dir) {
		if i := slices.IndexFunc(layers, func(layer []string) bool { return slices.Contains(layer, dir) }); i >= 0 {
			return i
		}
	}
	return -1
}

func TestImportsFollowTheLayers(t *testing.T) {
	files := sources(t)
	for _, dir := range slices.Concat(layers...) {
		if !slices.ContainsFunc(files, func(s source) bool { return within(s.dir, dir) }) {
			t.Errorf("the layers list %s, which does not exist", dir)
		}
	}
	for _, s := range files {
		if s.test {
			continue
		}
		if layerOf(s.dir) < 0 {
			t.Errorf("%s is in no layer: add its directory to internal/lint/imports_test.go", s.path)
			continue
		}
		for _, imported := range s.imports() {
			to, isOurs := strings.CutPrefix(imported, module)
			switch {
			case !isOurs:
			case layerOf(to) > layerOf(s.dir):
				t.Errorf("%s imports %s, which is in a higher layer", s.path, to)
			case within(s.dir, "example") && within(to, "internal"):
				t.Errorf("%s imports %s: examples use only the public API", s.path, to)
			case within(s.dir, "internal/engine") && within(to, "internal/security"):
				t.Errorf("%s imports %s: the Raft core leaves TLS to the transport", s.path, to)
			}
		}
	}
}

// Client programs import only client and statemachine, so neither package may depend on Raft or bbolt.
func TestClientsLinkNeitherRaftNorBbolt(t *testing.T) {
	visited := make(map[string]bool)
	var visit func(pkg, chain string)
	visit = func(pkg, chain string) {
		if visited[pkg] {
			return
		}
		visited[pkg] = true
		if within(pkg, "go.etcd.io/raft", "go.etcd.io/bbolt") {
			t.Errorf("forbidden dependency: %s", chain)
		}
		for _, s := range sources(t) {
			if !s.test && module+s.dir == pkg {
				for _, imported := range s.imports() {
					visit(imported, chain+" -> "+strings.TrimPrefix(imported, module))
				}
			}
		}
	}
	visit(module+"client", "client")
	visit(module+"statemachine", "statemachine")
}

// A comment in go.mod gives the reason for each module that the product imports.
func TestEveryDependencyHasAReason(t *testing.T) {
	requirement := regexp.MustCompile(`(?m)^\t(\S+) v\S+ // (.+)$`)
	var listed []string
	for _, match := range requirement.FindAllStringSubmatch(readFile(t, root+"/go.mod"), -1) {
		if match[2] != "indirect" {
			listed = append(listed, match[1])
		}
	}
	for _, s := range sources(t) {
		for _, imported := range s.imports() {
			host, _, _ := strings.Cut(imported, "/")
			isThirdParty := strings.Contains(host, ".") && !strings.HasPrefix(imported, module)
			if isThirdParty && !s.test && !within(imported, listed...) {
				t.Errorf("%s imports %s, whose module has no comment in go.mod", s.path, imported)
			}
		}
	}
}
