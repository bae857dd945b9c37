package httpapi

import (
	"net/http"
	"net/url"
	"slices"

	"github.com/connectraft/connect/server/internal/request/auth"
)

const (
	// exposedHeaders lists the response headers that scripts may read, in addition to those that browsers always expose.
	exposedHeaders = idHeader + ", " + resetHeader + ", " + retryHeader + ", " + auth.ChallengeHeader + ", " + temporaryHeader
	// preflightSeconds is how long a browser may cache a preflight. Each request is still checked against the origins.
	preflightSeconds = "7200"
)

// allowOrigins implements CORS for the given origins, and rejects requests from all other web pages. Omitting the CORS headers
// would not be enough: browsers send some POST requests without a preflight, and only hide the response.
//
// Preflights carry no credentials, so allowOrigins must run before authentication.
func allowOrigins(origins []string, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		origin, isFromPage := originOf(r, origins)
		if !isFromPage {
			next.ServeHTTP(w, r)
			return
		}
		if !slices.Contains(origins, origin) {
			writeError(w, http.StatusForbidden, "ERR", "requests from web pages are not allowed unless http.origins lists their origin")
			return
		}
		h := w.Header()
		h.Set("Vary", "Origin")
		h.Set("Access-Control-Allow-Origin", origin)
		h.Set("Access-Control-Allow-Credentials", "true") // EventSource cannot set an Authorization header itself
		if r.Method == http.MethodOptions && r.Header.Get("Access-Control-Request-Method") != "" {
			h.Set("Access-Control-Allow-Methods", "GET, HEAD, POST")
			// The origin is trusted, so it may send any header, including those of tracing libraries.
			h.Set("Access-Control-Allow-Headers", r.Header.Get("Access-Control-Request-Headers"))
			h.Set("Access-Control-Max-Age", preflightSeconds)
			w.WriteHeader(http.StatusNoContent)
			return
		}
		h.Set("Access-Control-Expose-Headers", exposedHeaders)
		next.ServeHTTP(w, r)
	})
}

// originOf reports whether a web page sent the request, and returns the page's origin if it is known.
func originOf(r *http.Request, listed []string) (origin string, isFromPage bool) {
	origin, site := r.Header.Get("Origin"), r.Header.Get("Sec-Fetch-Site")
	isHidden := origin == "" || origin == "null"
	if site != "same-origin" || !isHidden {
		isDirect := site == "" || site == "none" // a non-browser client, or a URL that the user typed
		return origin, origin != "" || !isDirect
	}
	// One proxy serves both the page and this port, so a GET has no Origin header.
	if page, err := url.Parse(r.Referer()); err == nil && page.Host != "" {
		return page.Scheme + "://" + page.Host, true
	}
	// The page's referrer policy hides its URL. Unlike X-Forwarded-Host, Host cannot be set by a script. It lacks the scheme, but
	// browsers send Sec-Fetch-Site only over HTTPS or to the local machine.
	if secure := "https://" + r.Host; slices.Contains(listed, secure) {
		return secure, true
	}
	return "http://" + r.Host, true
}
