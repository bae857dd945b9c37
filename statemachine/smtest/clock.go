package smtest

import (
	"reflect"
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

// atOtherTimes calls f once for each of clockOffsets, while time.Now stands still at that distance from at. It does not
// call f if package synctest cannot run: in a benchmark, in a cleanup, or in a test that already has a virtual clock.
func atOtherTimes(tb testing.TB, at time.Time, f func()) {
	t := testOf(tb)
	if t == nil || t.Context().Err() != nil {
		return
	}
	// Test panics if it cannot start, and if f leaves a goroutine behind. Neither is a mistake of a read. A panic of f
	// happens on another goroutine, and is not recovered.
	defer func() { _ = recover() }()
	synctest.Test(t, func(*testing.T) {
		for _, offset := range clockOffsets {
			time.Sleep(time.Until(at.Add(offset)))
			f()
		}
	})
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
