package lint_test

import (
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// area is a set of directories. A package belongs to the area of the nearest listed directory.
type area struct {
	name string
	dirs string
	// imports has the other areas that its packages may import, apart from system.
	imports string
}

// areas is the picture in docs/internals/architecture.md. An area imports only those before it.
var areas = []area{
	{"system", "internal/system", ""},
	{"certs", "internal/security/certs", ""},
	{"contract", "internal/engine/contract internal/engine/applyerror internal/engine/firstbyte " +
		"internal/engine/shard internal/engine/identity", ""},
	{"storage", "wal snap", ""},
	{"transport", "transport", "contract certs"},
	{"engine", "internal/engine", "contract storage transport"},
	{"protocol", "internal/protocol", "contract"},
	{"state", "internal/state statemachine", "contract protocol"},
	{"config", "config", "contract certs"},
	{"security", "internal/security", "certs state config"},
	{"client", "client", "contract certs state protocol security"},
	{"operate", "internal/operate", "contract storage engine state protocol client"},
	{"check", "internal/check", "contract storage engine state operate"},
	{"node", "node", "contract storage transport engine state check operate"},
	{"request", "server/internal/request server/internal/commands", allBefore},
	{"ports", "server/internal", allBefore},
	{"server", "server", allBefore},
	{"programs", "cmd example", allBefore},
	{"test", strings.Join(harnesses, " "), allBefore},
}

const allBefore = "*"

// harnesses exist only to test other packages. No service links them.
var harnesses = []string{
	"internal/engine/sim", "internal/lint", "internal/system/crashfs", "internal/test", "scripts",
	"statemachine/smtest",
}

func isHarness(pkg string) bool { return within(pkg, harnesses...) }

// within reports whether a package is one of the directories or lies below one.
func within(pkg string, dirs ...string) bool {
	return slices.ContainsFunc(dirs, func(dir string) bool { return pkg == dir || strings.HasPrefix(pkg, dir+"/") })
}

// areaOf returns the index of a package's area, or -1 if it has none.
func areaOf(pkg string) int {
	for dir := pkg; dir != "."; dir = path.Dir(dir) {
		if i := slices.IndexFunc(areas, func(a area) bool { return hasWord(a.dirs, dir) }); i >= 0 {
			return i
		}
	}
	return -1
}

func hasWord(list, word string) bool { return slices.Contains(strings.Fields(list), word) }

// mayImport reports whether the areas allow one package to import another.
func mayImport(pkg, imported string) bool {
	from, to := areaOf(pkg), areaOf(imported)
	if to < 0 || to >= from {
		return to == from
	}
	allowed, name := areas[from].imports, areas[to].name
	return name == "system" || allowed == allBefore || hasWord(allowed, name)
}

func TestImportsFollowTheAreas(t *testing.T) {
	files := sources(t)
	for _, a := range areas {
		for dir := range strings.FieldsSeq(a.dirs) {
			if !slices.ContainsFunc(files, func(s source) bool { return within(s.dir, dir) }) {
				t.Errorf("area %s lists %s, which does not exist", a.name, dir)
			}
		}
	}

	for _, s := range files {
		if s.test {
			continue
		}
		if areaOf(s.dir) < 0 {
			t.Errorf("%s is in no area: add its directory to internal/lint/imports_test.go", s.path)
			continue
		}
		for _, imported := range s.imports() {
			to, isOurs := strings.CutPrefix(imported, module)
			switch {
			case !isOurs:
			case !mayImport(s.dir, to):
				t.Errorf("%s imports %s, which area %s may not", s.path, to, areas[areaOf(s.dir)].name)
			case within(s.dir, "example") && within(to, "internal"):
				t.Errorf("%s imports %s: examples use only the public API", s.path, to)
			}
		}
	}
}

// The engine's tests, including the simulation, compile without the typed state.
func TestEngineIsTestedAlone(t *testing.T) {
	list := exec.Command("go", "list", "-C", root, "-buildvcs=false", "-deps", "-test",
		"./internal/engine/...", "./wal", "./snap", "./transport")
	list.Stderr = t.Output()
	out, err := list.Output()
	if err != nil {
		t.Fatal(err)
	}

	for pkg := range strings.FieldsSeq(string(out)) {
		if within(pkg, module+"internal/state", module+"statemachine") {
			t.Errorf("the engine or its tests depend on %s", pkg)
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
