// Package httpapi serves typed commands as JSON over HTTP: POST /NAME with the arguments in the body, and for reads
// also GET /NAME?FIELD=VALUE. docs/clients.md is the manual.
//
// Headers make a request follow its read (headers.go), as a long request (subscriber.go) or with a stream of events (events.go).
// docs/follow.md describes both.
package httpapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/raft/idempotency"
	"github.com/connectraft/connect/internal/security/access"
	"github.com/connectraft/connect/node"
	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/server/internal/request/auth"
	"github.com/connectraft/connect/server/internal/request/backend"
	"github.com/connectraft/connect/server/internal/request/metrics"
	"github.com/connectraft/connect/server/internal/request/socket"
	"github.com/connectraft/connect/server/internal/request/watch"
	"github.com/connectraft/connect/statemachine"
)

// groupHeader names the group that a request is for; without it, that is the first one, or the shard that owns the key.
const groupHeader = "Connect-Group"

// retryHeader accompanies status 429. Keys become evictable as they age, so a short wait may be enough.
const retryHeader, retrySeconds = "Retry-After", "10"

// api has the handlers.
type api struct {
	backend     *backend.Backend
	server      *socket.HTTPServer
	subscribers chan struct{} // has a token for each request that follows a read
}

// New makes the server of the HTTP port, which takes at most so many connections.
func New(b *backend.Backend, l net.Listener, connections int) *socket.HTTPServer {
	a := &api{backend: b, subscribers: make(chan struct{}, subscribersOf(connections))}
	mux := http.NewServeMux()
	names := strings.Join(slices.Sorted(maps.Keys(b.Commands)), ", ")
	handle := func(pattern string, kind commands.Kind, handler http.HandlerFunc) {
		mux.Handle(pattern, b.Guard.HTTP(a.commandRules(kind), handler))
	}
	handle("/", commands.Read, func(w http.ResponseWriter, r *http.Request) {
		if spec := b.Commands[strings.TrimPrefix(r.URL.Path, "/")]; spec != nil {
			w.Header().Set("Allow", http.MethodPost)
			if spec.Kind == commands.Read {
				w.Header().Set("Allow", "GET, HEAD, POST")
			}
			answerFailure(w, http.StatusMethodNotAllowed, "ERR", "want POST, or GET for a read-only command")
			return
		}
		answerFailure(w, http.StatusNotFound, "ERR", fmt.Sprintf("unknown command %s: want %s", r.URL.Path, names))
	})
	for name, spec := range b.Commands {
		handle("POST /"+name, spec.Kind, a.handler(spec))
		if spec.Kind == commands.Read {
			handle("GET /"+name, spec.Kind, a.handler(spec))
		}
	}
	if b.Commands[openAPIName] == nil {
		handle("GET /"+openAPIName, commands.Read, a.openAPIHandler())
	}
	timeout := b.Config.Limits.RequestTimeout
	bodyTime := max(timeout, socket.HTTPReadTime)
	handler := allowOrigins(b.Config.HTTP.Origins, checkCertificate(b.TLS, mux))
	a.server = socket.NewHTTPServer("http", b.TLS.Listener(socket.ForStreams(l), b.TLS.Clients), handler,
		b.Logger, connections, bodyTime, bodyTime+timeout)
	return a.server
}

// checkCertificate rejects clients without the certificate that the port requires.
func checkCertificate(security *auth.TLS, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := security.CheckClient(r); err != nil {
			answerFailure(w, http.StatusForbidden, "CERT", err.Error())
			return
		}
		next.ServeHTTP(w, r)
	})
}

// handler returns the handler of one command.
func (a *api) handler(spec *commands.Spec) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		held := reservation{backend: a.backend}
		defer held.release()
		command, err := a.readCommand(w, r, spec, &held)
		if err == nil {
			err = held.resize(int64(len(command)))
		}
		if errors.Is(err, socket.ErrNoMemory) {
			a.refuse(w, http.StatusServiceUnavailable, socket.ErrNoMemory.Error())
			return
		}
		if errors.Is(err, errEncoding) {
			w.Header().Set("Accept-Encoding", "gzip")
			a.refuse(w, http.StatusUnsupportedMediaType, commands.RefusalText(err))
			return
		}
		if err != nil {
			a.refuse(w, http.StatusBadRequest, commands.RefusalText(err))
			return
		}
		f, err := parseFollowing(r.Header, spec)
		if err == nil {
			r, err = withIdempotencyKey(r, spec, command)
		}
		if err != nil {
			a.refuse(w, http.StatusBadRequest, "ERR "+err.Error())
			return
		}
		if err := a.backend.CheckSupported(spec, command); err != nil {
			a.refuse(w, http.StatusServiceUnavailable, err.Error())
			return
		}
		id, err := strconv.ParseUint(cmp.Or(r.Header.Get(groupHeader), "0"), 10, 64)
		if err == nil {
			if a.returnsArray(spec.Declaration) && id <= backend.FirstGroup && f.isPlain() {
				a.executeOnAllShards(w, r, spec, command)
				return
			}
			if id, err = a.backend.Route(id, spec, command); err != nil {
				a.refuse(w, http.StatusBadRequest, err.Error())
				return
			}
		}
		g := a.backend.Group(id)
		if err != nil || g == nil {
			answerFailure(w, http.StatusNotFound, "NOGROUP", fmt.Sprintf("group %q does not run on this node; not applied",
				r.Header.Get(groupHeader)))
			return
		}
		if f.isPlain() {
			a.execute(w, r, spec, g, command)
		} else {
			held.release() // limits.subscribed_bytes covers the query of a watch
			a.follow(w, r, spec, watch.Subscription{Group: g, Query: command, Confirms: f.isStream}, f)
		}
	}
}

// execute answers a plain request. The answer of a read has an ID, so that the client can go on to wait for a change.
func (a *api) execute(w http.ResponseWriter, r *http.Request, spec *commands.Spec, g *node.Group, command []byte) {
	ctx, cancel := context.WithTimeout(r.Context(), a.backend.Config.Limits.RequestTimeout)
	defer cancel()
	result, err := a.backend.Execute(ctx, g, command, spec)
	if err != nil {
		a.answerClusterError(w, err, spec.Kind)
		return
	}
	defer a.backend.HoldResponse(spec.Kind, len(result.Answer))()
	if spec.Kind == commands.Read {
		answer := watch.Answer{Bytes: result.Answer}
		w.Header().Set(idHeader, answerID{index: result.Index, digest: answer.Digest(), generation: a.backend.Node.Generation()}.String())
	}
	answerService(w, commands.JSONOf(spec.Declaration, result.Answer))
}

// answerService sends the answer of the service, or its error.
func answerService(w http.ResponseWriter, answer commands.JSONAnswer) {
	status := http.StatusOK
	switch {
	case answer.IsBroken:
		status = http.StatusInternalServerError
	case answer.IsFailure:
		status = http.StatusConflict
	}
	answerJSON(w, status, answer.Text)
}

func (a *api) refuse(w http.ResponseWriter, status int, text string) {
	a.backend.Metrics.Refused.Inc()
	answerJSON(w, status, errorJSON(text))
}

// readCommand returns the command of a request, encoded for the log. It refuses arguments in the wrong place: ignoring
// them would make a read answer another question.
func (a *api) readCommand(w http.ResponseWriter, r *http.Request, spec *commands.Spec, held *reservation) ([]byte, error) {
	if r.Method != http.MethodPost { // GET or HEAD
		if n, _ := r.Body.Read(make([]byte, 1)); n > 0 { // a body of unknown size may be empty
			return nil, errors.New("pass the arguments in the query string, or use POST to send a body")
		}
		defer a.backend.ReserveDecoding(len(r.URL.RawQuery))()
		fields, err := url.ParseQuery(r.URL.RawQuery)
		if err != nil {
			return nil, err
		}
		return spec.Declaration.EncodeQuery(fields, auth.User(r))
	}
	if r.URL.RawQuery != "" {
		return nil, errors.New("pass the arguments in the request body, not in the URL")
	}
	body, err := a.decodeBody(w, r, held)
	if tooLarge, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return nil, statemachine.NewError("TOOLARGE", fmt.Sprintf("the body exceeds limits.command (%d bytes)", tooLarge.Limit))
	}
	if err != nil {
		return nil, err
	}
	release, err := a.backend.TryReserveDecoding(r.Context(), len(body)) // the response has a deadline
	if err != nil {
		return nil, err
	}
	defer release()
	return spec.Declaration.EncodeJSON(body, auth.User(r))
}

// answerClusterError answers an error of the node.
func (a *api) answerClusterError(w http.ResponseWriter, err error, kind commands.Kind) {
	status, text := a.clusterError(err, kind)
	if status == http.StatusTooManyRequests {
		w.Header().Set(retryHeader, retrySeconds)
	}
	answerJSON(w, status, text)
}

// clusterError returns the status and the JSON for an error of the node. The status tells whether the command was applied:
// 503 = no, 504 = perhaps, 400 = no, and it never will be. Errors about idempotency keys have their own statuses.
func (a *api) clusterError(err error, kind commands.Kind) (status int, text []byte) {
	f, status := a.backend.Failure(err, kind), http.StatusServiceUnavailable
	switch {
	case f.Status == wire.Unknown:
		status = http.StatusGatewayTimeout
	case errors.Is(err, idempotency.ErrKeyReused):
		status = http.StatusUnprocessableEntity
	case errors.Is(err, idempotency.ErrKeyLimit):
		status = http.StatusTooManyRequests
	case errors.Is(err, idempotency.ErrResponseGone):
		status = http.StatusGone
	case f.Status == wire.TooLarge, f.Status == wire.Refused:
		status = http.StatusBadRequest
	}
	return status, errorJSON(f.Text)
}

// errorJSON converts an error in RESP form.
func errorJSON(text string) []byte {
	e := statemachine.ParseError(text)
	return commands.FailureJSON(e.Code(), e.Error(), nil)
}

// answerFailure answers an error that does not come from the service.
func answerFailure(w http.ResponseWriter, status int, code, text string) {
	answerJSON(w, status, commands.FailureJSON(code, text, nil))
}

func answerJSON(w http.ResponseWriter, status int, text []byte) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_, _ = w.Write(text) // which subscribers may share
	_, _ = io.WriteString(w, "\n")
}

// commandRules says which role a typed command needs.
func (a *api) commandRules(kind commands.Kind) auth.Rules {
	needed := access.Read
	if kind == commands.Write {
		needed = access.Write
	}
	refuse := func(w http.ResponseWriter, _ *http.Request, status int, err error) {
		code, text, _ := strings.Cut(err.Error(), " ")
		answerFailure(w, status, code, text)
	}
	return auth.Rules{Port: metrics.PortHTTP, Needs: func(*http.Request) access.Role { return needed }, Refuse: refuse,
		Rechecks: kind == commands.Read, NeedsUser: a.needsUser}
}

// needsUser reports whether the result of a request depends on the authenticated user.
func (a *api) needsUser(r *http.Request) bool {
	spec := a.backend.Commands[strings.TrimPrefix(r.URL.Path, "/")]
	return spec != nil && (spec.Declaration.HasUser() || r.Header[idempotencyHeader] != nil)
}
