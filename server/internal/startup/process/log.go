package process

import (
	"io"
	"log/slog"
	"net"
	"slices"
	"strings"

	"github.com/connectraft/connect/config"
)

// NewLogHandler returns a handler with the configured format, and sets level to the configured level. Later changes of
// level take effect.
func NewLogHandler(w io.Writer, o config.Output, level *slog.LevelVar) slog.Handler {
	if l, ok := ParseLevel(o.Level); ok { // else it is the default
		level.Set(l)
	}
	options := &slog.HandlerOptions{Level: level}
	if o.Format == "json" {
		options.ReplaceAttr = addressAsText
		return slog.NewJSONHandler(w, options)
	}
	return slog.NewTextHandler(w, options)
}

// addressAsText makes JSON show a socket address as one string.
func addressAsText(_ []string, a slog.Attr) slog.Attr {
	if address, ok := a.Value.Any().(net.Addr); ok {
		a.Value = slog.StringValue(address.String())
	}
	return a
}

// ParseLevel accepts only the names that the configuration allows, which are fewer than slog accepts.
func ParseLevel(word string) (level slog.Level, ok bool) {
	levels := []slog.Level{slog.LevelDebug, slog.LevelInfo, slog.LevelWarn, slog.LevelError}
	i := slices.IndexFunc(levels, func(l slog.Level) bool { return LevelWord(l) == word })
	if i < 0 {
		return 0, false
	}
	return levels[i], true
}

// LevelWord returns the name of a level in the configuration.
func LevelWord(l slog.Level) string { return strings.ToLower(l.String()) }
