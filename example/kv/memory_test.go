package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

func TestMemoryUsageReflectsValueSize(t *testing.T) {
	const count, length = 1000, 200
	for _, add := range []string{"append k %s", "hset k %s v", "rpush k %s", "sadd k %s", "zadd k 1 %s", "xadd k * f %s"} {
		s, restored := newStore(), newStore()
		for i := range count {
			run(s, fmt.Sprintf(add, fmt.Sprintf("%0*d", length, i)))
		}
		got := run(s, "memory usage k")
		if n, _ := got.(int64); n < count*length || n > 2*count*length {
			t.Errorf("%s: MEMORY USAGE = %v, want 1 to 2 times %d", add, got, count*length)
		}
		restore(t, restored, s)
		if again := run(restored, "memory usage k samples 0"); again != got {
			t.Errorf("%s: MEMORY USAGE = %v before a restore and %v after it, want equal values", add, got, again)
		}
	}
}

func TestMemoryUsageChecksItsArguments(t *testing.T) {
	s := newStore()
	run(s, "xgroup create empty g $ mkstream")
	for args, want := range map[string]any{
		"missing": nil, "empty SAMPLES 5": int64(elementOverhead + len("empty")),
		"k samples": errSyntax, "k samples -1": errSyntax, "k other 1": errSyntax, "k samples x": errNotInteger,
	} {
		got, err := s.Query(server.NewCommand("memory usage", strings.Fields(args)...))
		if err != nil {
			got = err
		}
		if got != want {
			t.Errorf("%s: got %v, want %v", args, got, want)
		}
	}
}

// asynq calls MEMORY USAGE from a script to compute queue statistics.
func TestMemoryUsageInAScript(t *testing.T) {
	s := newStore()
	run(s, "hset task state pending")
	source := fmt.Sprintf("assert(redis.call('MEMORY', 'USAGE', 'task') == %d)", run(s, "memory usage task"))
	if _, err := s.Apply(statemachine.Meta{}, server.NewCommand("eval", source, "0")); err != nil {
		t.Error(err)
	}
}
