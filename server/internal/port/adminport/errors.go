package adminport

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"

	"github.com/connectraft/connect/internal/engine/raft/drive"
	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/node"
)

// operationErrors maps the errors of the node to kinds of the API and HTTP statuses.
var operationErrors = []struct {
	err    error
	kind   string
	status int
}{
	{node.ErrInvalidChange, admin.KindInvalid, http.StatusBadRequest},
	{node.ErrConflict, admin.KindConflict, http.StatusConflict},
	{node.ErrChangePending, admin.KindPending, http.StatusConflict},
	{node.ErrNoQuorum, admin.KindNoQuorum, http.StatusConflict},
	{node.ErrTransferFailed, admin.KindOther, http.StatusConflict},
	{node.ErrRemoved, admin.KindStopping, http.StatusServiceUnavailable},
	{node.ErrRefused, admin.KindStopping, http.StatusServiceUnavailable},
	{node.ErrNotAdded, admin.KindStopping, http.StatusServiceUnavailable},
	{node.ErrGroupRemoved, admin.KindInvalid, http.StatusGone},
	{node.ErrGroupExists, admin.KindExists, http.StatusConflict},
	{node.ErrGroupID, admin.KindInvalid, http.StatusBadRequest},
	{node.ErrTooManyGroups, admin.KindInvalid, http.StatusConflict},
	{node.ErrNoGroup, admin.KindNotFound, http.StatusNotFound},
	{node.ErrNoLeader, admin.KindNoLeader, http.StatusServiceUnavailable},
	{node.ErrClosed, admin.KindStopping, http.StatusServiceUnavailable},
	{node.ErrOverloaded, admin.KindOverloaded, http.StatusServiceUnavailable},
	{node.ErrDiskFull, admin.KindDiskFull, http.StatusServiceUnavailable},
	{node.ErrMemoryFull, admin.KindOther, http.StatusServiceUnavailable},
	{node.ErrUnknown, admin.KindOther, http.StatusGatewayTimeout},
	{context.DeadlineExceeded, admin.KindTimeout, http.StatusGatewayTimeout},
	{context.Canceled, admin.KindStopping, http.StatusServiceUnavailable},
}

// errorAndStatus converts an error for the API, and chooses its HTTP status.
func errorAndStatus(err error) (*admin.Error, int) {
	if e, ok := errors.AsType[*admin.Error](err); ok {
		return e, statusOf(e.Kind)
	}
	e, status := &admin.Error{Message: err.Error(), Kind: admin.KindOther, Outcome: admin.Unknown},
		http.StatusInternalServerError
	for _, known := range operationErrors {
		if errors.Is(err, known.err) {
			e.Kind, status = known.kind, known.status
			break
		}
	}
	if isDefinite(err) {
		e.Outcome = admin.NotDone
	}
	return e, status
}

// statusOf is the status of an error that this package made.
func statusOf(kind string) int {
	switch kind {
	case admin.KindInvalid:
		return http.StatusBadRequest
	case admin.KindForbidden:
		return http.StatusForbidden
	case admin.KindMisdirected:
		return http.StatusMisdirectedRequest
	case admin.KindNotFound:
		return http.StatusNotFound
	}
	return http.StatusServiceUnavailable
}

func writeError(w http.ResponseWriter, err error) {
	e, status := errorAndStatus(err)
	writeErrorStatus(w, status, e)
}

func writeErrorStatus(w http.ResponseWriter, status int, e *admin.Error) {
	body, err := json.Marshal(admin.Failure{Error: e})
	if err != nil {
		http.Error(w, e.Message, status)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_, _ = w.Write(append(body, '\n')) // the caller may be gone
}

// isDefinite reports whether an error means that the operation was certainly not done.
func isDefinite(err error) bool {
	if errors.Is(err, node.ErrUnknown) {
		return false
	}
	if drive.IsAny(err, node.ErrInvalidChange, node.ErrConflict, node.ErrNoQuorum, node.ErrTransferFailed,
		node.ErrGroupExists, node.ErrGroupID, node.ErrTooManyGroups, node.ErrNoGroup) {
		return true
	}
	// A change that has begun may itself be the pending change, or the one that removed this node, so its outcome is
	// unknown after those errors.
	return node.OutcomeOf(err) == node.NotApplied
}
