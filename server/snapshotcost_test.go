package server_test

import (
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/servertest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// nextMarshalDelay is how long the next call of delayedMarshaler.MarshalText takes.
var nextMarshalDelay atomic.Int64

type delayedMarshaler struct{}

func (delayedMarshaler) MarshalText() ([]byte, error) {
	time.Sleep(time.Duration(nextMarshalDelay.Swap(0)))
	return nil, nil
}

func (*delayedMarshaler) UnmarshalText([]byte) error { return nil }

// largeArchive has a Go map that is too large for a background snapshot.
type largeArchive struct {
	Files map[int]string
	Delay []delayedMarshaler
}

func (a *largeArchive) Apply(_ statemachine.Meta, file int) (int, error) {
	a.Files = map[int]string{file: strings.Repeat("x", 2<<20)}
	a.Delay = make([]delayedMarshaler, 1)
	return 0, nil
}

func TestSlowBlockingSnapshotWarnsWithTimeAndField(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		service := server.New(func() *largeArchive { return new(largeArchive) })
		c := servertest.Start(t, service, 1)
		log := restartWithLog(t, c, service)

		const warning = `level=WARN msg="a blocking snapshot paused apply for over a second" group=1 field=server_test.largeArchive.Files`
		for i, step := range []struct {
			took     time.Duration
			warnings int
		}{{time.Second, 0}, {1500 * time.Millisecond, 1}, {0, 1}, {72 * time.Second, 2}} {
			if _, err := client.For[int, int](c.Servers[0]).Apply(t.Context(), i); err != nil {
				t.Fatal(err)
			}
			nextMarshalDelay.Store(int64(step.took))
			if err := snapshotJournal(t, c.Servers[0]); err != nil {
				t.Fatal(err)
			}
			wantLogged(t, log, warning, step.warnings)
		}

		const remedy = `remedy="store this data in a statemachine.Map that is not reached through a pointer or a slice"`
		wantLogged(t, log, remedy+" took=1.5s", 1)
		wantLogged(t, log, remedy+" took=1m12s", 1)
	})
}

// wideRows has a Go map whose copy needs 12 MiB.
type wideRows struct {
	Rows  map[int][512]int64
	Delay []delayedMarshaler
}

func (w *wideRows) Apply(_ statemachine.Meta, row int) (int, error) {
	if w.Rows == nil {
		w.Rows, w.Delay = map[int][512]int64{}, make([]delayedMarshaler, 1)
		for i := range 3 << 10 {
			w.Rows[i] = [512]int64{}
		}
	}
	w.Rows[row] = [512]int64{w.Rows[row][0] + 1}
	return int(w.Rows[row][0]), nil
}

// The test is not parallel, because it uses nextMarshalDelay.
func TestGoMapIsCopiedIfMemoryAllows(t *testing.T) {
	fulltest.Only(t)
	nettest.Virtual(t, func(t *testing.T) {
		service := server.New(func() *wideRows { return new(wideRows) })
		c := servertest.Start(t, service, 1)
		const hint = `hint="a higher limits.memory would shorten the pause`

		for i, step := range []struct {
			limit         int64
			copies, hints int
		}{{1 << 40, 1, 0}, {16 << 20, 0, 1}, {1 << 40, 1, 0}} {
			c.Kill(0)
			c.RestartWith(0, service)
			awaitReady(t, c.Servers[0])
			if got, err := client.For[int, int](c.Servers[0]).Apply(t.Context(), 7); got != i+1 {
				t.Fatalf("got %d, %v after a restart from the snapshot; want %d", got, err, i+1)
			}

			log := new(logBuffer)
			c.Kill(0)
			c.Logger = slog.New(slog.NewTextHandler(log, nil))
			c.RestartWith(0, service, func(cfg *config.Config) { cfg.Limits.Memory = step.limit })
			awaitReady(t, c.Servers[0])

			nextMarshalDelay.Store(int64(1500 * time.Millisecond))
			if err := snapshotJournal(t, c.Servers[0]); err != nil {
				t.Fatal(err)
			}
			wantLogged(t, log, "copied=true", step.copies)
			wantLogged(t, log, hint, step.hints)
		}
	})
}
