package auth

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/connectraft/connect/internal/security/access"
	"github.com/connectraft/connect/server/internal/request/metrics"
)

// httpAddr is where a request comes from.
type httpAddr string

func (httpAddr) Network() string  { return "tcp" }
func (a httpAddr) String() string { return string(a) }

// Rules tell the guard how to protect an HTTP port.
type Rules struct {
	Port string
	// Needs returns the role that a request needs; None = it needs no password.
	Needs func(r *http.Request) access.Role
	// Refuse answers a request in the format of the port. The message of err begins with a code.
	Refuse func(w http.ResponseWriter, r *http.Request, status int, err error)
	// Waiting has a token for each request that waits for its password check; nil = no limit.
	Waiting chan struct{}
	// Unlogged is a path whose requests need the role admin and are too frequent to log; "" = none.
	Unlogged string
	// Rechecks says that the handler may call [Guard.Recheck].
	Rechecks bool
	// NeedsUser reports whether the handler calls [User] for a request. It may be nil. Other requests avoid an allocation.
	NeedsUser func(r *http.Request) bool
	// Revokes ends the context of a request, with the cause [ErrRevoked], when its sender loses the role that it needs. It
	// costs a goroutine for each request.
	Revokes bool
}

// passwordTime is how long a request waits for its password to be checked.
const passwordTime = 2500 * time.Millisecond

// HTTP authenticates requests and checks their roles before next gets them.
func (g *Guard) HTTP(a Rules, next http.Handler) http.Handler {
	if g == nil {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		needed := a.Needs(r)
		if needed == access.None {
			next.ServeHTTP(w, r)
			return
		}
		grant, err := g.identify(&a, r)
		if err != nil {
			status := http.StatusUnauthorized
			if err == ErrBusy {
				status = http.StatusServiceUnavailable
			} else {
				Challenge(w)
			}
			w.Header().Set("Connection", "close") // each guess costs a new connection
			a.Refuse(w, r, status, err)
			return
		}
		if g.Role(&grant) < needed {
			g.Deny(a.Port, httpAddr(r.RemoteAddr), grant.User(), metrics.DeniedRole)
			a.Refuse(w, r, http.StatusForbidden, fmt.Errorf("NOPERM User %s needs the role %s for this request", grant.User(), needed))
			return
		}
		if needed == access.Admin && r.URL.Path != a.Unlogged {
			g.logger.Info("admin operation requested", "user", grant.User(), "from", r.RemoteAddr, "method", r.Method, "path", r.URL.Path)
		}
		needsUser := a.NeedsUser != nil && a.NeedsUser(r)
		if a.Rechecks || needsUser {
			r = r.WithContext(context.WithValue(r.Context(), grantKey{}, new(grant)))
		}
		if a.Revokes {
			ctx, cancel := context.WithCancelCause(r.Context())
			defer cancel(nil)
			r = r.WithContext(ctx)
			go func(from httpAddr) {
				if g.users.AwaitLoss(ctx, grant, needed) {
					cancel(ErrRevoked)
					g.Deny(a.Port, from, grant.User(), metrics.DeniedRole)
				}
			}(httpAddr(r.RemoteAddr))
		}
		next.ServeHTTP(w, r)
	})
}

// ErrRevoked is why a request has ended whose sender may no longer make it.
var ErrRevoked = errors.New("the user was removed, or the user's password, token or role changed")

// grantKey is the key of the *access.Grant in the context of a request.
type grantKey struct{}

// User returns the authenticated user of a request that [Rules.NeedsUser] selected, or "" if authentication is disabled.
func User(r *http.Request) string {
	if grant, ok := r.Context().Value(grantKey{}).(*access.Grant); ok {
		return grant.User()
	}
	return ""
}

// Recheck returns ErrNoAuth if the sender of a long-running request may not read any more: its user was removed, or the password or
// token has changed. It hashes nothing. Only the goroutine of the handler may call it.
func (g *Guard) Recheck(port string, r *http.Request) error {
	if g == nil || g.Role(r.Context().Value(grantKey{}).(*access.Grant)) >= access.Read {
		return nil
	}
	g.Deny(port, httpAddr(r.RemoteAddr), "", metrics.DeniedAnonymous)
	return ErrNoAuth
}

// Challenge sets the header that a response with the status 401 needs.
func Challenge(w http.ResponseWriter) {
	w.Header().Set("WWW-Authenticate", `Basic realm="Connect", charset="UTF-8"`)
}

// identify authenticates a request. The error is meant for its sender.
func (g *Guard) identify(a *Rules, r *http.Request) (grant access.Grant, err error) {
	port, from := a.Port, httpAddr(r.RemoteAddr)
	if name, password, ok := r.BasicAuth(); ok {
		if grant, ok = g.users.Known(name, password); ok {
			return grant, nil
		}
		if a.Waiting != nil {
			select {
			case a.Waiting <- struct{}{}:
				defer func() { <-a.Waiting }()
			default:
				g.Deny(port, from, "", metrics.DeniedBusy)
				return grant, ErrBusy
			}
		}
		ctx, cancel := context.WithTimeout(r.Context(), passwordTime)
		defer cancel()
		return g.Password(ctx, port, from, name, password)
	}
	scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	if !strings.EqualFold(scheme, "Bearer") {
		g.Deny(port, from, "", metrics.DeniedAnonymous)
		return grant, ErrNoAuth
	}
	if grant, err = g.users.Token(strings.TrimSpace(token)); err != nil {
		g.Deny(port, from, "", metrics.DeniedWrong)
		return grant, ErrWrongPassword
	}
	return grant, nil
}

// CanSign reports whether other nodes answer a request that this node makes on its own behalf.
func (g *Guard) CanSign() bool { return g == nil || g.token != "" }

// Sign adds credentials to a request for another node: this node's token if it has one, or else those of the request
// of, which may be nil. Users are the same on all nodes.
func (g *Guard) Sign(request, of *http.Request) {
	switch {
	case g == nil:
	case g.token != "":
		request.Header.Set("Authorization", "Bearer "+g.token)
	case of != nil:
		request.Header.Set("Authorization", of.Header.Get("Authorization"))
	}
}
