package transport

import (
	"runtime"
	"slices"
	"strings"
)

// GoroutinesIn counts the goroutines that are inside all the named functions. So a test can wait until one has come to a
// mutex, which testing/synctest cannot do.
func GoroutinesIn(functions ...string) (n int) {
	stacks := make([]byte, 1<<20)
	for stack := range strings.SplitSeq(string(stacks[:runtime.Stack(stacks, true)]), "\n\n") {
		if !slices.ContainsFunc(functions, func(f string) bool { return !strings.Contains(stack, f+"(") }) {
			n++
		}
	}
	return n
}
