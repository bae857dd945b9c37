package server

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/pprof"
	"strings"
	"time"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/security/access"
	"github.com/connectraft/connect/server/internal/guard"
	"github.com/connectraft/connect/server/internal/metrics"
	"github.com/connectraft/connect/server/internal/page"
	"github.com/connectraft/connect/server/internal/socket"
)

// adminListener serves operators and their tools over HTTP.
type adminListener struct {
	*socket.HTTPServer
	server *Server
	// streams has a token for each request that lasts: those must not take all the slots.
	streams chan struct{}
	view    *clusterView
}

const (
	adminConnections = 128 // they must not use up the files the log needs
	adminStreams     = 48
	adminWriteTime   = 2 * time.Minute // a profile of a minute has to fit
)

func newAdminListener(s *Server, l net.Listener) *adminListener {
	a := &adminListener{server: s, streams: make(chan struct{}, adminStreams), view: newClusterView(s)}
	mux := http.NewServeMux()
	mux.Handle("GET /{$}", page.Handler())
	mux.HandleFunc("GET /healthz", a.healthz)
	mux.HandleFunc("GET /readyz", a.readyz)
	mux.HandleFunc("GET /status", a.whenOpened(a.status))
	mux.HandleFunc("GET /metrics", a.metrics)
	mux.HandleFunc("GET /debug/pprof/", pprof.Index)
	mux.HandleFunc("GET /debug/pprof/cmdline", pprof.Cmdline)
	mux.HandleFunc("GET /debug/pprof/profile", pprof.Profile)
	mux.HandleFunc("GET /debug/pprof/symbol", pprof.Symbol)
	mux.HandleFunc("GET /debug/pprof/trace", pprof.Trace)
	mux.HandleFunc("/v1/", a.whenOpened(a.operations().ServeHTTP))
	handler := requireCertificate(s.backend.TLS, s.backend.Guard.HTTP(adminRules(), mux))
	a.HTTPServer = socket.NewHTTPServer("admin", s.backend.TLS.Listener(l, s.backend.TLS.Operators), handler, s.backend.Logger,
		adminConnections, socket.HTTPReadTime, adminWriteTime)
	return a
}

// whenOpened answers why not while the node is still recovering.
func (a *adminListener) whenOpened(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if !a.server.backend.IsOpen() {
			answerError(w, &admin.Error{Kind: admin.KindOverloaded, Outcome: admin.NotDone,
				Message: a.server.backend.Recovery().Error()})
			return
		}
		next(w, r)
	}
}

// healthz says that the process runs and its node can go on. It does so from the first moment: who ends a
// process that does not answer would end each recovery that takes long.
func (a *adminListener) healthz(w http.ResponseWriter, _ *http.Request) {
	var err error
	if n := a.server.backend.EarlyNode(); n != nil {
		err = n.Err()
	}
	answerReady(w, err)
}

// readyz says whether clients are served well here, and why not; ?group=N asks about one group alone.
func (a *adminListener) readyz(w http.ResponseWriter, r *http.Request) {
	only, err := groupOf(r)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	answerReady(w, a.server.backend.Ready(only))
}

func answerReady(w http.ResponseWriter, err error) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	if err != nil {
		w.WriteHeader(http.StatusServiceUnavailable)
		_, _ = fmt.Fprintln(w, err)
		return
	}
	_, _ = fmt.Fprintln(w, "ok")
}

// status shows the state of the node as JSON, a field to a line.
func (a *adminListener) status(w http.ResponseWriter, _ *http.Request) {
	body, err := json.MarshalIndent(a.server.status(), "", "  ")
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_, _ = w.Write(append(body, '\n'))
}

// metrics answers a scrape. ?group=N, which may be there several times, asks for the figures of these
// groups, however many there are.
func (a *adminListener) metrics(w http.ResponseWriter, r *http.Request) {
	var groups []uint64
	for _, given := range r.URL.Query()["group"] {
		id, err := parseGroup(given)
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		groups = append(groups, id)
	}
	// A node that is recovering, or cannot recover, has metrics too: alerts use connect_groups and connect_raft_ready.
	var ofNode *metrics.NodeCollector
	if a.server.backend.EarlyNode() != nil {
		ofNode = a.server.backend.NodeCollector(groups)
	}
	a.server.backend.Metrics.Handler(ofNode).ServeHTTP(w, r)
}

// waitingPasswordsMax bounds the requests whose passwords wait, so that they leave the admin port to probes.
const waitingPasswordsMax = 16

// adminRules says which role a request needs. Probes need no password.
func adminRules() guard.Rules {
	needs := func(r *http.Request) access.Role {
		isRead := r.Method == http.MethodGet || r.Method == http.MethodHead
		switch {
		case isRead && isProbe(r):
			return access.None
		case isRead:
			return access.Read
		}
		return access.Admin
	}
	refuse := func(w http.ResponseWriter, r *http.Request, status int, text string) {
		if !strings.HasPrefix(r.URL.Path, "/v1/") {
			http.Error(w, text, status)
			return
		}
		answerErrorStatus(w, status, &admin.Error{Kind: admin.KindDenied, Outcome: admin.NotDone, Message: text})
	}
	return guard.Rules{Port: metrics.PortAdmin, Needs: needs, Refuse: refuse,
		Waiting: make(chan struct{}, waitingPasswordsMax), Unlogged: backupLogPath}
}

// requireCertificate refuses operators without the certificate that the port demands. Probes need none.
func requireCertificate(security *guard.TLS, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := security.CheckOperator(r); err != nil && !isProbe(r) {
			answerErrorStatus(w, http.StatusForbidden, &admin.Error{Kind: admin.KindForbidden, Outcome: admin.NotDone,
				Message: err.Error()})
			return
		}
		next.ServeHTTP(w, r)
	})
}

func isProbe(r *http.Request) bool { return r.URL.Path == "/healthz" || r.URL.Path == "/readyz" }
