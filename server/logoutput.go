package server

import (
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strings"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/operate/admin"
)

// newLogHandler writes a log as the configuration wants it, from a level on that may change.
func newLogHandler(w io.Writer, o config.Output, level *slog.LevelVar) slog.Handler {
	if l, ok := parseLevel(o.Level); ok { // else it is the default
		level.Set(l)
	}
	options := &slog.HandlerOptions{Level: level}
	if o.Format == "json" {
		options.ReplaceAttr = addressAsText
		return slog.NewJSONHandler(w, options)
	}
	return slog.NewTextHandler(w, options)
}

// addressAsText keeps JSON from taking the address of a socket apart.
func addressAsText(_ []string, a slog.Attr) slog.Attr {
	if address, ok := a.Value.Any().(net.Addr); ok {
		a.Value = slog.StringValue(address.String())
	}
	return a
}

// parseLevel takes the words of the configuration alone, and not all that slog takes.
func parseLevel(word string) (level slog.Level, ok bool) {
	levels := []slog.Level{slog.LevelDebug, slog.LevelInfo, slog.LevelWarn, slog.LevelError}
	i := slices.IndexFunc(levels, func(l slog.Level) bool { return levelWord(l) == word })
	if i < 0 {
		return 0, false
	}
	return levels[i], true
}

func levelWord(l slog.Level) string { return strings.ToLower(l.String()) }

// getLog tells from which level on the node logs.
func (a *adminListener) getLog(w http.ResponseWriter, _ *http.Request) {
	if a.server.options.Level == nil {
		answerError(w, errNoLevel())
		return
	}
	answerJSON(w, admin.LogLevel{Level: levelWord(a.server.options.Level.Level())})
}

// postLog changes that, until the node ends.
func (a *adminListener) postLog(w http.ResponseWriter, r *http.Request) {
	var wanted admin.LogLevel
	if err := decode(w, r, &wanted); err != nil {
		answerError(w, err)
		return
	}
	level, ok := parseLevel(wanted.Level)
	switch {
	case !ok:
		answerError(w, invalid("level = %q: want debug, info, warn or error", wanted.Level))
		return
	case a.server.options.Level == nil:
		answerError(w, errNoLevel())
		return
	}
	a.server.options.Level.Set(level)
	a.server.backend.Logger.Info("log level changed", "level", wanted.Level)
	answerJSON(w, wanted)
}

func errNoLevel() error {
	return &admin.Error{Kind: admin.KindNotFound, Outcome: admin.NotDone,
		Message: fmt.Sprintf("the program of this node has a log of its own: it has not set %s", "server.Options.Level")}
}
