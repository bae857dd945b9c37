// Package adminport is the admin port of a server: probes, metrics, profiles, the page, and under /v1/ the JSON API
// that the command connect uses. Package admin has the types of that API, and docs/admin-api.md describes it.
package adminport

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/page"
	"github.com/connectraft/connect/internal/system/errcode"
	"github.com/connectraft/connect/server/internal/port/adminport/profiles"
	"github.com/connectraft/connect/server/internal/request/backend"
	"github.com/connectraft/connect/server/internal/request/metrics"
	"github.com/connectraft/connect/server/internal/request/socket"
)

// Port serves operators and their tools over HTTP.
type Port struct {
	*socket.HTTPServer
	backend  *backend.Backend
	options  Options
	recorder *recorder // nil until the node is open
	view     *clusterView
	advisor  advisor

	// These have a token for each long request, so that such requests cannot take all connections. Any user may stream events,
	// which must not block the backups and membership changes of an admin.
	eventStreams, operationStreams chan struct{}
}

const (
	connectionsMax = 128             // they must not use up the files the log needs
	streamsMax     = 48              // of each kind
	writeTime      = 2 * time.Minute // a profile of a minute has to fit
)

// Options are what the port needs of the server besides its backend.
type Options struct {
	// CheckGroup returns an error if the service cannot run a group with that id.
	CheckGroup func(id uint64) error
	// CheckProgram compares the types of another program with the data of the node.
	CheckProgram func(ctx context.Context, types []byte) (admin.ProgramCheck, error)
	// FinalizeUpgrade activates the newest service version despite a hold.
	FinalizeUpgrade func(ctx context.Context) (version int, err error)
	// Clients returns the client port. It is called only once the server is open; nil = there is none.
	Clients func() ClientPort
	// OnDrain is called before the node hands its leaderships over for an operator.
	OnDrain func()
	// Effects reports and resumes the effects of the service.
	Effects Effects
	// Level is the level of the log; nil = operators cannot change it.
	Level *slog.LevelVar
}

// ClientPort is what the status shows of the port for clients.
type ClientPort interface{ Full() *admin.PortFull }

// New makes the port. It may be started before the node is open.
func New(b *backend.Backend, l net.Listener, options Options) *Port {
	a := &Port{backend: b, options: options,
		eventStreams: make(chan struct{}, streamsMax), operationStreams: make(chan struct{}, streamsMax)}
	a.view, a.advisor.port = newClusterView(a), a
	mux := http.NewServeMux()
	mux.Handle("GET /{$}", page.Handler())
	mux.HandleFunc("GET /healthz", a.healthz)
	mux.HandleFunc("GET /readyz", a.readyz)
	mux.HandleFunc("GET /status", a.whenOpened(a.getPlainStatus))
	mux.HandleFunc("GET /metrics", a.getMetrics)
	profiles.Register(mux)
	mux.HandleFunc("/v1/", a.whenOpened(a.operations().ServeHTTP))
	handler := requireCertificate(b.TLS, b.Guard.HTTP(adminRules(), mux))
	a.HTTPServer = socket.NewHTTPServer("admin", b.TLS.Listener(l, b.TLS.Operators), handler, b.Logger,
		connectionsMax, socket.HTTPReadTime, writeTime)
	return a
}

// StartRecording begins to record the recent history of the node, which is open, and to advise when it does not serve.
func (a *Port) StartRecording() {
	a.recorder = newRecorder(a.backend)
	a.recorder.start()
	a.advisor.start()
}

// Close ends the recording and the port, and waits for both.
func (a *Port) Close() {
	a.advisor.close()
	if a.recorder != nil {
		a.recorder.close()
	}
	a.HTTPServer.Close()
}

// whenOpened refuses requests, with the progress of the recovery, until the server is open.
func (a *Port) whenOpened(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if !a.backend.IsOpen() {
			err := a.backend.Recovery()
			answerError(w, &admin.Error{Kind: admin.KindOverloaded, Outcome: admin.NotDone, Code: errcode.Of(err), Message: err.Error()})
			return
		}
		next(w, r)
	}
}

// healthz says that the process runs and its node has not failed. It answers from the first moment: a supervisor that
// kills unresponsive processes would otherwise kill every long recovery.
func (a *Port) healthz(w http.ResponseWriter, _ *http.Request) {
	var err error
	if n := a.backend.EarlyNode(); n != nil {
		err = n.Err()
	}
	answerReady(w, err)
}

// readyz says whether this node serves clients, or why not. ?group=N asks about one group alone.
func (a *Port) readyz(w http.ResponseWriter, r *http.Request) {
	only, err := groupQuery(r)
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	answerReady(w, a.advisor.explain(a.hideStop(a.backend.ReadyForClients(only))))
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

// getPlainStatus shows the state of the node as JSON, a field to a line.
func (a *Port) getPlainStatus(w http.ResponseWriter, _ *http.Request) {
	body, err := json.MarshalIndent(a.plainStatus(), "", "  ")
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_, _ = w.Write(append(body, '\n'))
}

// getMetrics answers a scrape. ?group=N, which may be repeated, asks for the series of these groups, however many
// groups there are.
func (a *Port) getMetrics(w http.ResponseWriter, r *http.Request) {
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
	if a.backend.EarlyNode() != nil {
		ofNode = a.backend.NodeCollector(groups)
		if r.TLS != nil && len(r.TLS.PeerCertificates) > 0 {
			ofNode.OperatorExpires = r.TLS.PeerCertificates[0].NotAfter
		}
	}
	a.backend.Metrics.Handler(ofNode).ServeHTTP(w, r)
}
