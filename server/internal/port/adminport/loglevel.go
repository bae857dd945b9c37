package adminport

import (
	"fmt"
	"net/http"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/server/internal/startup/process"
)

func (a *Port) getLog(w http.ResponseWriter, _ *http.Request) {
	if a.options.Level == nil {
		answerError(w, errNoLevel())
		return
	}
	answerJSON(w, admin.LogLevel{Level: process.LevelWord(a.options.Level.Level())})
}

// postLog sets the log level until the process exits.
func (a *Port) postLog(w http.ResponseWriter, r *http.Request) {
	var req admin.LogLevel
	if err := decode(w, r, &req); err != nil {
		answerError(w, err)
		return
	}
	level, ok := process.ParseLevel(req.Level)
	switch {
	case !ok:
		answerError(w, invalid("level = %q: want debug, info, warn or error", req.Level))
		return
	case a.options.Level == nil:
		answerError(w, errNoLevel())
		return
	}
	a.options.Level.Set(level)
	a.backend.Logger.Info("log level changed", "level", req.Level)
	answerJSON(w, req)
}

func errNoLevel() error {
	return &admin.Error{Kind: admin.KindNotFound, Outcome: admin.NotDone,
		Message: fmt.Sprintf("cannot access the log level: this node's binary uses a custom logger and does not set %s",
			"server.Options.Level")}
}
