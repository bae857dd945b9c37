package process

import (
	"encoding/json"
	"errors"
	"log/slog"
	"net"
	"strings"
	"testing"

	"github.com/connectraft/connect/config"
	_ "github.com/connectraft/connect/internal/test/envtest" // clears the user's settings
)

func TestAddressesInJSONAreText(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	address := &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 7001}
	slog.New(NewLogHandler(&out, config.Output{Format: "json"}, new(slog.LevelVar))).Info("serving", "client", address)
	if !strings.Contains(out.String(), `"client":"127.0.0.1:7001"`) {
		t.Errorf("log = %s, want the address as a string", out.String())
	}
}

func TestLogEscapesControlCharacters(t *testing.T) {
	t.Parallel()
	const controls = "\x1b\x7f\u0085\u009b\u061c\u200f\u202e\u2066\U000e0001"
	const text = `é\` + controls
	for _, format := range []string{"text", "json"} {
		var out strings.Builder
		logger := slog.New(NewLogHandler(&out, config.Output{Format: format}, new(slog.LevelVar)))
		logger.With(text, 1).Info(text, "error", errors.New(text), "list", []string{text}, "invalid", "\xff")
		if strings.ContainsAny(out.String(), controls) || !strings.Contains(out.String(), "é") {
			t.Errorf("%s log = %q, want exactly the control characters escaped", format, out.String())
		}
		if format != "json" {
			continue
		}

		var line struct{ Msg, Error string }
		if err := json.Unmarshal([]byte(out.String()), &line); err != nil || line.Msg != text || line.Error != text {
			t.Errorf("the JSON log decodes to %q, %v; want the logged text", line, err)
		}
	}
}
