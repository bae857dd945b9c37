package server

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestShutdownOfMainIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		start := time.Now()
		err := limitShutdown(ctx, func() error {
			<-t.Context().Done()
			return nil
		})
		if took := time.Since(start); err == nil || took != time.Hour+exitTimeout {
			t.Errorf("limitShutdown = %v after %v, want an error after 1h plus exitTimeout", err, took)
		}
	})
}
