package adminport

import (
	"net/http"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/server/internal/startup/process"
)

func (a *Port) getLog(w http.ResponseWriter, _ *http.Request) error {
	if a.options.Level == nil {
		return errNoLevel
	}
	return writeJSON(w, admin.LogLevel{Level: process.LevelName(a.options.Level.Level())})
}

// postLog sets the log level until the process exits.
func (a *Port) postLog(w http.ResponseWriter, _ *http.Request, req admin.LogLevel) error {
	level, ok := process.ParseLevel(req.Level)
	switch {
	case !ok:
		return invalid("level = %q: want debug, info, warn or error", req.Level)
	case a.options.Level == nil:
		return errNoLevel
	}
	a.options.Level.Set(level)
	a.backend.Logger.Info("log level changed", "level", req.Level)
	return writeJSON(w, req)
}

var errNoLevel = &admin.Error{Kind: admin.KindNotFound, Outcome: admin.NotDone,
	Message: "cannot access the log level: this node's binary uses a custom logger and does not set server.Options.Level"}
