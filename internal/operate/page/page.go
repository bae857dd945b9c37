// Package page serves the admin port's status page, a single document that sends requests only to the node that served it.
package page

import (
	"crypto/sha256"
	_ "embed"
	"encoding/base64"
	"net/http"
	"strings"
)

var (
	//go:embed page.html
	document string
	//go:embed page.css
	style string
	//go:embed page.js
	script string
)

// RequestHeader marks the requests of the page's script. Their responses must not carry a Basic
// challenge: a browser would show a login dialog, and hold back the response until it is answered.
const RequestHeader = "Connect-Page"

// Handler serves the status page. The style sheet and script are inlined, so the page cannot load partially, and the Content
// Security Policy allows only their hashes.
func Handler() http.Handler {
	body := strings.NewReplacer("/*style*/", style, "/*script*/", script).Replace(document)
	policy := "default-src 'none'; connect-src 'self'; img-src data:; style-src " + checksum(style) + "; script-src " +
		checksum(script) + "; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		h := w.Header()
		h.Set("Content-Type", "text/html; charset=utf-8")
		h.Set("Content-Security-Policy", policy)
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Referrer-Policy", "no-referrer")
		h.Set("Cache-Control", "no-store")
		_, _ = w.Write([]byte(body)) // the browser may have disconnected
	})
}

func checksum(text string) string {
	sum := sha256.Sum256([]byte(text))
	return "'sha256-" + base64.StdEncoding.EncodeToString(sum[:]) + "'"
}
