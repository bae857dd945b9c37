package server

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
	"github.com/connectraft/connect/internal/security/access"
	"github.com/connectraft/connect/internal/value"
	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/server/internal/guard"
	"github.com/connectraft/connect/server/internal/metrics"
	"github.com/connectraft/connect/server/internal/socket"
	"github.com/connectraft/connect/statemachine"
)

// groupHeader names the group that a request is for; without it, that is the first one.
const groupHeader = "Connect-Group"

// newClientHTTP serves typed commands over HTTP: POST /NAME with the arguments as JSON, and for commands that only read
// also GET /NAME?FIELD=VALUE.
func newClientHTTP(s *Server, l net.Listener) *socket.HTTPServer {
	mux := http.NewServeMux()
	names := strings.Join(slices.Sorted(maps.Keys(s.backend.Commands)), ", ")
	handle := func(pattern string, kind commands.Kind, handler http.HandlerFunc) {
		mux.Handle(pattern, s.backend.Guard.HTTP(commandRules(kind), handler))
	}
	handle("/", commands.Read, func(w http.ResponseWriter, r *http.Request) {
		if spec := s.backend.Commands[strings.TrimPrefix(r.URL.Path, "/")]; spec != nil {
			w.Header().Set("Allow", http.MethodPost)
			if spec.Kind == commands.Read {
				w.Header().Set("Allow", "GET, HEAD, POST")
			}
			answerFailure(w, http.StatusMethodNotAllowed, "ERR", "want POST, or GET for a command that only reads", nil)
			return
		}
		answerFailure(w, http.StatusNotFound, "ERR", fmt.Sprintf("there is no command %s: want %s", r.URL.Path, names), nil)
	})
	for name, spec := range s.backend.Commands {
		handle("POST /"+name, spec.Kind, s.httpCommand(spec))
		if spec.Kind == commands.Read {
			handle("GET /"+name, spec.Kind, s.httpCommand(spec))
		}
	}
	timeout := s.backend.Config.Limits.RequestTimeout
	bodyTime := max(timeout, socket.HTTPReadTime)
	return socket.NewHTTPServer("http", s.backend.TLS.Listener(l, s.backend.TLS.Clients), screen(s.backend.TLS, mux),
		s.backend.Logger, s.connectionsOfPort(socket.OpenFiles()), bodyTime, bodyTime+timeout)
}

// screen refuses clients without the certificate that the port demands, and requests of web pages: a browser on a machine
// that reaches the port would run the commands of any page that is open there.
func screen(security *guard.TLS, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := security.CheckClient(r); err != nil {
			answerFailure(w, http.StatusForbidden, "CERT", err.Error(), nil)
			return
		}
		if r.Header.Get("Origin") != "" || cmp.Or(r.Header.Get("Sec-Fetch-Site"), "none") != "none" {
			answerFailure(w, http.StatusForbidden, "ERR", "requests of web pages are refused", nil)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// httpCommand carries out one command.
func (s *Server) httpCommand(spec *commands.Spec) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		command, err := s.readHTTP(w, r, spec)
		if err == socket.ErrNoMemory {
			s.refuseHTTP(w, http.StatusServiceUnavailable, err.Error())
			return
		}
		if err != nil {
			s.refuseHTTP(w, http.StatusBadRequest, commands.RefusalText(err))
			return
		}
		if err := s.backend.CheckKnown(spec, command); err != nil {
			s.refuseHTTP(w, http.StatusServiceUnavailable, err.Error())
			return
		}
		id, err := strconv.ParseUint(cmp.Or(r.Header.Get(groupHeader), "0"), 10, 64)
		g := s.backend.Group(id)
		if err != nil || g == nil {
			answerFailure(w, http.StatusNotFound, "NOGROUP", fmt.Sprintf("group %q does not run on this node; not applied",
				r.Header.Get(groupHeader)), nil)
			return
		}
		ctx, cancel := context.WithTimeout(r.Context(), s.backend.Config.Limits.RequestTimeout)
		defer cancel()
		result, err := s.backend.Execute(ctx, g, command, spec)
		if err != nil {
			s.answerClusterError(w, err, spec.Kind)
			return
		}
		tree, failure, err := spec.Declaration.Tree(result.Answer)
		switch {
		case err != nil:
			answerFailure(w, http.StatusInternalServerError, "ERR", err.Error(), nil)
		case failure != nil:
			answerFailure(w, http.StatusConflict, failure.Code, failure.Text, tree)
		default:
			answerTree(w, http.StatusOK, tree)
		}
	}
}

func (s *Server) refuseHTTP(w http.ResponseWriter, status int, text string) {
	s.backend.Metrics.Refused.Inc()
	e := statemachine.ParseError(text)
	answerFailure(w, status, e.Code(), e.Error(), nil)
}

// readHTTP returns the command that a request asks for in the form of the log. It refuses arguments where it does not look for
// them: without them a read would answer another question.
func (s *Server) readHTTP(w http.ResponseWriter, r *http.Request, spec *commands.Spec) ([]byte, error) {
	if r.Method != http.MethodPost { // GET or HEAD
		if n, _ := r.Body.Read(make([]byte, 1)); n > 0 { // one of unknown size may be empty
			return nil, errors.New("want the arguments in the query of the URL; a body needs POST")
		}
		fields, err := url.ParseQuery(r.URL.RawQuery)
		if err != nil {
			return nil, err
		}
		return spec.Declaration.EncodeQuery(fields)
	}
	if r.URL.RawQuery != "" {
		return nil, errors.New("want the arguments in the body, and not in the URL")
	}
	body, err := s.readBody(http.MaxBytesReader(w, r.Body, s.backend.Config.Limits.Command), r.ContentLength)
	if tooLarge, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return nil, statemachine.NewError("TOOLARGE", fmt.Sprintf("the body exceeds limits.command, %d bytes", tooLarge.Limit))
	}
	if err != nil {
		return nil, err
	}
	return spec.Declaration.EncodeJSON(body)
}

// readBody reads a body whose size is -1 if it is not known. While a large one arrives it takes memory out of the budget that
// all clients share.
func (s *Server) readBody(body io.Reader, size int64) (begun []byte, err error) {
	if size < 0 {
		begun, err = io.ReadAll(io.LimitReader(body, socket.LargeBytes))
		if err != nil || len(begun) < socket.LargeBytes {
			return begun, err
		}
		size = s.backend.Config.Limits.Command
	}
	if size = min(size, s.backend.Config.Limits.Command); size > socket.LargeBytes {
		if !s.backend.Memory.TryAcquire(size) {
			return nil, socket.ErrNoMemory
		}
		defer s.backend.Memory.Release(size)
	}
	rest, err := io.ReadAll(body)
	return append(begun, rest...), err
}

// answerClusterError says whether the command may have been applied by the status too: 503 = no, 504 = perhaps, and 400 =
// no, and it never will be.
func (s *Server) answerClusterError(w http.ResponseWriter, err error, kind commands.Kind) {
	f, status := s.backend.Failure(err, kind), http.StatusServiceUnavailable
	switch f.Status {
	case wire.Unknown:
		status = http.StatusGatewayTimeout
	case wire.TooLarge, wire.Refused:
		status = http.StatusBadRequest
	}
	e := statemachine.ParseError(f.Text)
	answerFailure(w, status, e.Code(), e.Error(), nil)
}

// answerFailure answers {"error": {"code": …, "text": …}}, and what the service has answered beside its error.
func answerFailure(w http.ResponseWriter, status int, code, text string, answer any) {
	body := []value.Member{{Name: "error", Value: []value.Member{{Name: "code", Value: code}, {Name: "text", Value: text}}}}
	if answer != nil {
		body = append(body, value.Member{Name: "answer", Value: answer})
	}
	answerTree(w, status, body)
}

func answerTree(w http.ResponseWriter, status int, tree any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_, _ = w.Write(append(value.AppendJSON(nil, tree), '\n'))
}

// commandRules is that of a typed command.
func commandRules(kind commands.Kind) guard.Rules {
	needed := access.Read
	if kind == commands.Write {
		needed = access.Write
	}
	refuse := func(w http.ResponseWriter, _ *http.Request, status int, text string) {
		code, text, _ := strings.Cut(text, " ")
		answerFailure(w, status, code, text, nil)
	}
	return guard.Rules{Port: metrics.PortHTTP, Needs: func(*http.Request) access.Role { return needed }, Refuse: refuse}
}
