package server

import (
	"context"
	"net/http"
	"strings"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/security/access"
	"github.com/connectraft/connect/server/internal/commands"
	"github.com/connectraft/connect/server/internal/metrics"
)

// httpAddr is where a request comes from.
type httpAddr string

func (httpAddr) Network() string  { return "tcp" }
func (a httpAddr) String() string { return string(a) }

// httpAccess is what a port of HTTP has to say to the guard.
type httpAccess struct {
	port string
	// needs returns the role that a request needs; None is for everybody.
	needs func(r *http.Request) access.Role
	// refuse answers a request in the form of the port. text begins with a code.
	refuse func(w http.ResponseWriter, r *http.Request, status int, text string)
	// waiting has a token for each request whose password is being checked, or waits for that; nil = any number may.
	waiting chan struct{}
}

// adminGuesses bounds the requests whose passwords wait, so that they leave the admin port to probes.
const adminGuesses = 16

// http has requests show who sends them.
func (g *guard) http(a httpAccess, next http.Handler) http.Handler {
	if g == nil {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		needed := a.needs(r)
		if needed == access.None {
			next.ServeHTTP(w, r)
			return
		}
		grant, err := g.identify(&a, r)
		if err != nil {
			status := http.StatusUnauthorized
			if err == errBusyPassword {
				status = http.StatusServiceUnavailable
			} else {
				w.Header().Set("WWW-Authenticate", `Basic realm="Connect", charset="UTF-8"`)
			}
			w.Header().Set("Connection", "close") // whoever guesses has to connect again
			a.refuse(w, r, status, err.Error())
			return
		}
		if g.role(&grant) < needed {
			g.deny(a.port, httpAddr(r.RemoteAddr), grant.User(), metrics.DeniedRole)
			a.refuse(w, r, http.StatusForbidden, "NOPERM User "+grant.User()+" needs the role "+needed.String()+" for this")
			return
		}
		if needed == access.Admin && r.URL.Path != backupLogPath {
			g.logger.Info("change asked for", "user", grant.User(), "from", r.RemoteAddr, "method", r.Method, "path", r.URL.Path)
		}
		next.ServeHTTP(w, r)
	})
}

// identify recognizes the user of a request, or returns what its sender is told.
func (g *guard) identify(a *httpAccess, r *http.Request) (grant access.Grant, err error) {
	port, from := a.port, httpAddr(r.RemoteAddr)
	if name, password, ok := r.BasicAuth(); ok {
		if grant, ok = g.users.Known(name, password); ok {
			return grant, nil
		}
		if a.waiting != nil {
			select {
			case a.waiting <- struct{}{}:
				defer func() { <-a.waiting }()
			default:
				g.deny(port, from, "", metrics.DeniedBusy)
				return grant, errBusyPassword
			}
		}
		ctx, cancel := context.WithTimeout(r.Context(), redisTimeout)
		defer cancel()
		return g.password(ctx, port, from, name, password)
	}
	scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	if !strings.EqualFold(scheme, "Bearer") {
		g.deny(port, from, "", metrics.DeniedAnonymous)
		return grant, errNoAuth
	}
	if grant, err = g.users.Token(strings.TrimSpace(token)); err != nil {
		g.deny(port, from, "", metrics.DeniedWrong)
		return grant, errWrongPassword
	}
	return grant, nil
}

// sign has a request to another node show who sends it: this node if it has a token, else the sender of the request
// that it is made for, nil if there is none. Users are the same on all nodes.
func (g *guard) sign(request, of *http.Request) {
	switch {
	case g == nil:
	case g.token != "":
		request.Header.Set("Authorization", "Bearer "+g.token)
	case of != nil:
		request.Header.Set("Authorization", of.Header.Get("Authorization"))
	}
}

// commandAccess is that of a typed command.
func commandAccess(kind commands.Kind) httpAccess {
	needed := access.Read
	if kind == commands.Write {
		needed = access.Write
	}
	refuse := func(w http.ResponseWriter, _ *http.Request, status int, text string) {
		code, text, _ := strings.Cut(text, " ")
		answerFailure(w, status, code, text, nil)
	}
	return httpAccess{metrics.PortHTTP, func(*http.Request) access.Role { return needed }, refuse, nil}
}

// adminAccess is that of operators. Probes of the life of the process have no password.
func adminAccess() httpAccess {
	return httpAccess{metrics.PortAdmin, func(r *http.Request) access.Role {
		isRead := r.Method == http.MethodGet || r.Method == http.MethodHead
		switch {
		case isRead && (r.URL.Path == "/healthz" || r.URL.Path == "/readyz"):
			return access.None
		case isRead:
			return access.Read
		}
		return access.Admin
	}, func(w http.ResponseWriter, r *http.Request, status int, text string) {
		if !strings.HasPrefix(r.URL.Path, "/v1/") {
			http.Error(w, text, status)
			return
		}
		answerErrorStatus(w, status, &admin.Error{Kind: admin.KindDenied, Outcome: admin.NotDone, Message: text})
	}, make(chan struct{}, adminGuesses)}
}
