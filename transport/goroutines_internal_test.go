package transport

import (
	"runtime"
	"slices"
	"strings"
)

// GoroutinesIn counts the goroutines whose stacks contain all the named functions. It lets a test wait until a goroutine blocks
// on a mutex, which testing/synctest cannot do.
func GoroutinesIn(functions ...string) (n int) {
	stacks := make([]byte, 1<<20)
	for stack := range strings.SplitSeq(string(stacks[:runtime.Stack(stacks, true)]), "\n\n") {
		if !slices.ContainsFunc(functions, func(f string) bool { return !strings.Contains(stack, f+"(") }) {
			n++
		}
	}
	return n
}
