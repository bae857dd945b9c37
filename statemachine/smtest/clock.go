package smtest

import (
	"fmt"
	"path/filepath"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

const day = 24 * time.Hour

// clockOffsets are the distances from the replicated time at which a read is asked, in ascending order. They reach past
// deadlines of any length, and they are uneven, so that the second, the hour and the weekday differ too.
var clockOffsets = []time.Duration{
	-9_000 * day, -25 * time.Hour, -61 * time.Second, 0, 2100 * time.Millisecond, 20 * time.Second, 200 * time.Second,
	40 * time.Minute, 13 * time.Hour, 3 * day, 45 * day, 70_000 * day,
}

// onVirtualClock calls f in a bubble of package synctest. It does not call f after RealClock, or if that package cannot run: in a
// benchmark, in a cleanup, or in a test that already has a virtual clock.
func onVirtualClock(tb testing.TB, f func()) {
	t := testOf(tb)
	if t == nil || t.Context().Err() != nil || optionsOf(tb).hasRealClock {
		return
	}
	// Test panics if it cannot start, and if f leaves a goroutine running. Neither is a mistake of a command. A panic of f
	// happens on another goroutine, and is not recovered.
	defer func() { _ = recover() }()
	synctest.Test(t, func(*testing.T) { f() })
}

func isOnVirtualClock() bool {
	stack := make([]byte, 200)
	header, _, _ := strings.Cut(string(stack[:runtime.Stack(stack, false)]), "\n")
	return strings.Contains(header, "synctest")
}

// chooseClock decides whether copies run on the virtual clock. A copy must have run already, so that the service has started its
// goroutines. The runtime ends the process if a goroutine outside a bubble uses a channel from inside, and a bubble hangs if one of
// its goroutines waits for the outside. So any sign of concurrency rules the virtual clock out.
func (c *check) chooseClock() {
	why := "this test cannot use package synctest, or has called RealClock"
	onVirtualClock(c.t, func() { why = "" })
	if part := concurrentPart(c.stateType); why == "" && part != "" {
		why = "the state has a " + part
	}
	if why == "" {
		why = foreignGoroutine()
	}
	if c.hasClock = why == ""; !c.hasClock {
		c.noClock = why
	}
}

// clocks returns the variations with other clocks that can run.
func (c *check) clocks() []variation {
	if !c.hasClock {
		return nil
	}
	return []variation{earlyClock, lateClock, nearClock(c.seed)}
}

// The prefixes of the paths of Connect's internal packages, and of those of its server.
var (
	internalPackages = strings.TrimSuffix(ownPackage, "statemachine/smtest.") + "internal/"
	serverPackages   = strings.TrimSuffix(ownPackage, "statemachine/smtest.") + "server/internal/"
)

// concurrentPart returns the name of a type within t that belongs to the bubble in which it is used, or "".
func concurrentPart(t reflect.Type) string {
	for queue, i := []reflect.Type{t}, 0; i < len(queue); i++ {
		var parts []reflect.Type
		switch t := queue[i]; {
		case t == nil, t.PkgPath() == "sync" && t != reflect.TypeFor[sync.WaitGroup]() && t != reflect.TypeFor[sync.Cond]():
		case strings.HasPrefix(t.PkgPath(), internalPackages): // the parts of a Map
		case strings.HasPrefix(t.PkgPath(), serverPackages): // what Channels and Tracking lead to; a copy has no clients
		case t.Kind() == reflect.Chan, t.PkgPath() == "sync", t.PkgPath() == "context":
			return t.String()
		case t.Kind() == reflect.Struct:
			for field := range t.Fields() {
				parts = append(parts, field.Type)
			}
		case slices.Contains([]reflect.Kind{reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map}, t.Kind()):
			parts = append(parts, t.Elem())
		}
		for _, part := range parts {
			if !slices.Contains(queue, part) {
				queue = append(queue, part)
			}
		}
	}
	return ""
}

// foreignGoroutine describes a goroutine that may work for the service, or returns "".
func foreignGoroutine() string {
	stacks := make([]byte, 256<<10)
	n := runtime.Stack(stacks, true)
	if n == len(stacks) {
		return "too many goroutines are running"
	}
	for _, after := range strings.Split(string(stacks[:n]), "\ncreated by ")[1:] {
		isOwn := func(prefix string) bool { return strings.HasPrefix(after, prefix) }
		if !slices.ContainsFunc([]string{"testing.", "testing/synctest.", "runtime.", "os/signal.", ownPackage}, isOwn) {
			_, place, _ := strings.Cut(after, "\n\t")
			place, _, _ = strings.Cut(place, "\n")
			place, _, _ = strings.Cut(place, " +")
			return fmt.Sprintf("a goroutine that was started at %s is running", filepath.Base(place))
		}
	}
	return ""
}

// testOf returns the test that tb is or embeds, or nil. Every wrapper embeds a TB, because TB has an unexported method.
func testOf(tb testing.TB) *testing.T {
	if t, ok := tb.(*testing.T); ok {
		return t
	}
	v := reflect.Indirect(reflect.ValueOf(tb))
	if v.Kind() != reflect.Struct {
		return nil
	}
	for field, value := range v.Fields() {
		if field.Anonymous && field.IsExported() {
			if inner, ok := value.Interface().(testing.TB); ok {
				return testOf(inner)
			}
		}
	}
	return nil
}
