package server_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
)

// Clients can send arbitrary command names, which must not increase the cardinality of the metrics.
func TestUnknownCommandsCreateNoMetricSeries(t *testing.T) {
	t.Parallel()
	_, cfg := open(t, counterService, "")
	c := dial(t, cfg)
	c.expect("incr\r\nget\r\nGET\r\n", ":1", ":1", ":1")
	before := parseMetrics(metricsText(t, cfg, "/metrics"))
	for i := range 200 {
		c.expect(fmt.Sprintf("made-up-%d\r\n", i), fmt.Sprintf("-ERR unknown command 'made-up-%d', with args beginning with: ", i))
	}
	for name := range parseMetrics(metricsText(t, cfg, "/metrics")) {
		if _, exists := before[name]; !exists && strings.HasPrefix(name, "connect_") {
			t.Errorf("unknown commands created the series %s", name)
		}
	}
	for name, want := range map[string]float64{"incr": 1, "get": 2} {
		if got := before[`connect_service_command_seconds_count{command="`+name+`"}`]; got != want {
			t.Errorf("%s was counted %v times, want %v", name, got, want)
		}
	}
}

func TestErrorsAreCountedByCommand(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		b, cfg := newBoardService(), anyPort(t)
		s := openWith(t, cfg, b.service(), server.Options{})
		u := newWebUser(t, s, nil)
		u.get().expect(409, "BLANK")
		_, _ = b.note.Start(t.Context(), s, "a")(t.Context())
		_, _ = b.note.Call(t.Context(), openClient(t, s.ClientAddr().String()), "a")
		const blank = "-BLANK nothing is pinned there"
		c := dial(t, cfg)
		c.expect("note a\r\n", blank)
		c.expect("pin b x\r\nnote a\r\npin a panic\r\n", ":1", blank, ":1") // the last two share a log entry
		u.get().expect(400, "panicked")

		got := parseMetrics(metricsText(t, cfg, "/metrics"))
		for labels, want := range map[string]float64{
			`{command="note",outcome="applied"}`:     5,
			`{command="note",outcome="not_applied"}`: 1,
			`{command="pin",outcome="applied"}`:      0,
		} {
			if n, ok := got["connect_service_command_errors_total"+labels]; !ok || n != want {
				t.Errorf("%s: got %v (exported: %v), want %v", labels, n, ok, want)
			}
		}
	})
}
