package metrics

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/connectraft/connect/node"
)

func TestSlowWriteLogIsRateLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		s := SlowWrites{logger: slog.New(slog.NewTextHandler(&out, nil)), limit: time.Second, start: time.Now()}
		slow := node.WriteTimes{Group: 7, Index: 904, Queue: time.Millisecond, Log: 2 * time.Second,
			Replicate: 3 * time.Millisecond, Apply: time.Millisecond}
		check := func(what, want string) {
			t.Helper()
			_, got, _ := strings.Cut(out.String(), "level=")
			if out.Reset(); got != want {
				t.Errorf("%s: logged %q, want %q", what, got, want)
			}
		}
		s.logStages(&node.WriteTimes{Group: 7, Index: 903, Log: 999 * time.Millisecond}, trace.TraceID{})
		check("fast", "")
		s.logStages(&slow, trace.TraceID{})
		check("slow", "WARN msg=\"slow write\" group=7 index=904 took=2.005s queue=1ms log=2s replicate=3ms apply=1ms not_logged=0\n")
		s.logStages(&slow, trace.TraceID{})
		s.LogForwarded(7, 2, time.Minute, nil, trace.TraceID{})
		check("rate limited", "")
		time.Sleep(time.Second)
		s.LogForwarded(7, 2, time.Minute, errors.New("lost"), trace.TraceID{})
		check("forwarded", "WARN msg=\"slow write\" group=7 leader=2 took=1m0s outcome=unknown not_logged=2\n")
	})
}
