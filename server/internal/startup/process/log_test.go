package process

import (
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
