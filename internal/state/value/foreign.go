package value

import (
	"reflect"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
)

var buildInfo = sync.OnceValues(debug.ReadBuildInfo)

// isForeign reports whether a dependency of the program, other than Connect, declares t. The user cannot edit such a type.
func isForeign(t reflect.Type) bool {
	path := strings.TrimSuffix(t.PkgPath(), "_test") + "/"
	declares := func(m *debug.Module) bool { return strings.HasPrefix(path, m.Path+"/") }
	info, ok := buildInfo()
	if !ok || info.Main.Path == "" || declares(&info.Main) || strings.HasPrefix(path, "github.com/connectraft/connect/") {
		return false
	}

	// A test binary lists no dependencies. A domain then distinguishes them from the standard library.
	first, _, _ := strings.Cut(path, "/")
	return strings.Contains(first, ".") || slices.ContainsFunc(info.Deps, declares)
}

// ForeignTypes returns the names of the types in t that other modules declare, as typediff.Difference.Owner has them.
// They are not part of a Layout, because that is stored, and compared between binaries.
func (t *Type) ForeignTypes() (names []string) {
	for _, part := range t.Components() {
		if isForeign(part.goType) {
			names = append(names, part.goType.String())
		}
	}
	return names
}

// ForeignAdvice returns the advice for an unsupported or changed type that another module declares.
func ForeignAdvice(name string) string {
	return name + " belongs to another module. If you cannot edit it, see \"Store only structs that you own\" in docs/state-rules.md"
}
