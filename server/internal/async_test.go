package internal_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/connectraft/connect/internal/system/async"
)

func TestTasksStopWaitsForNestedTasks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var tasks async.Tasks
		tasks.Stop() // a server whose startup has failed stops tasks that it never started

		hasEnded := false
		tasks.Go(func(ctx context.Context) {
			if async.Sleep(ctx, time.Hour) {
				t.Error("Stop did not interrupt the sleep")
			}
			tasks.Go(func(ctx context.Context) {
				time.Sleep(time.Second)
				hasEnded = ctx.Err() != nil
			})
		})
		tasks.Stop()
		if !hasEnded {
			t.Error("Stop did not cancel and await a task that started during the stop")
		}
	})
}
