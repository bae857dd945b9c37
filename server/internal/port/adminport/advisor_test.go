package adminport

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/server/internal/request/backend"
)

func TestAdviceIsNotLoggedAgainForAnotherSize(t *testing.T) {
	var log strings.Builder
	b := backend.New(config.Default(), nil, 0, slog.New(slog.NewTextHandler(&log, nil)))
	v := advisor{port: &Port{backend: b}}

	logged := []overview.Advice{{Text: "member 1 uses 85 MiB"}}
	v.log([]overview.Advice{{Text: "member 1 uses 86 MiB"}, {Text: "member 2 uses 85 MiB"}}, logged)
	if strings.Contains(log.String(), "member 1") || !strings.Contains(log.String(), "member 2") {
		t.Errorf("want only the advice for member 2, got:\n%s", &log)
	}
}
