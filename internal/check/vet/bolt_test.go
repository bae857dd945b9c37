package vet_test

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"

	"go.etcd.io/bbolt"

	"github.com/connectraft/connect/internal/check/vet"
	"github.com/connectraft/connect/internal/test/fulltest"
)

// TestEveryBoltMethodIsClassified fails when bbolt gains a method or field that the list in the comment of package bolt does not
// have, and when the list and the rules disagree.
func TestEveryBoltMethodIsClassified(t *testing.T) {
	source, err := os.ReadFile("../../../statemachine/bolt/doc.go")
	if err != nil {
		t.Fatal(err)
	}
	isUnsafe := map[string]bool{}
	text := strings.ReplaceAll(string(source), "\n//     ", " ") // one line per list item
	for _, item := range regexp.MustCompile(`(?m)^//   - (Safe|Unsafe)\b.*: (.*)\.$`).FindAllStringSubmatch(text, -1) {
		for name := range strings.SplitSeq(item[2], ", ") {
			isUnsafe[name] = item[1] == "Unsafe"
		}
	}
	embedded := reflect.TypeOf(bbolt.Bucket{}.InBucket)
	for _, typ := range []reflect.Type{reflect.TypeFor[bbolt.Tx](), reflect.TypeFor[bbolt.Bucket](), reflect.TypeFor[bbolt.Cursor]()} {
		var members []string
		for method := range reflect.PointerTo(typ).Methods() {
			members = append(members, method.Name)
		}
		for _, field := range reflect.VisibleFields(typ) {
			if field.IsExported() {
				members = append(members, field.Name)
			}
		}
		for _, member := range members {
			name := typ.Name() + "." + member
			declared := name
			if _, isPromoted := embedded.MethodByName(member); isPromoted && typ.Name() == "Bucket" {
				declared = "InBucket." + member
			}
			hasRule := vet.HasBoltRule(declared)
			if want, ok := isUnsafe[name]; !ok {
				t.Errorf("%s is not classified: read its source, and add it to statemachine/bolt/doc.go", name)
			} else if hasRule != want {
				t.Errorf("%s: unsafe in the docs: %t, has a rule: %t", name, want, hasRule)
			}
			delete(isUnsafe, name)
		}
	}
	for name := range isUnsafe {
		t.Errorf("the docs classify %s, which bbolt does not have", name)
	}
}

func TestBoltFindingsMatchWantComments(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	name := filepath.FromSlash("testdata/jobs/jobs.go")
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	findings, err := vet.Check(t.Context(), "testdata/jobs", ".")
	if err != nil {
		t.Fatal(err)
	}
	found := map[int]string{}
	for _, f := range findings {
		found[f.Line] = f.String()
	}
	for i, line := range strings.Split(string(text), "\n") {
		_, want, isMarked := strings.Cut(line, "// want ")
		got := found[i+1]
		if isMarked != strings.HasPrefix(got, fmt.Sprintf("%s:%d: ", name, i+1)) || !strings.Contains(got, want) {
			t.Errorf("line %d: got %q, want %q", i+1, got, want)
		}
	}
}
