package config

import (
	"net/url"
	"regexp"

	"github.com/connectraft/connect/internal/system/tomlfile"
)

// HTTP configures the HTTP/JSON API for typed commands.
type HTTP struct {
	// Origins lists the origins whose web pages may call the API (CORS), such as "https://app.example.com". Requests from all
	// other pages are rejected.
	Origins []string
}

// origins is a list of web origins.
func origins(field *[]string) value {
	const want = `a list such as ["https://app.example.com"], in lower case, without wildcards, default ports, paths or trailing slashes`
	return newValue(field, want, parseOrigins, tomlfile.Format)
}

func parseOrigins(items []any) (list []string, _ bool) {
	for _, item := range items {
		origin, ok := item.(string)
		if !ok || !isOrigin(origin) {
			return nil, false
		}
		list = append(list, origin)
	}
	return list, true
}

var originPattern = regexp.MustCompile(`^[a-z][a-z0-9+.-]*://([a-z0-9._-]+|\[[0-9a-f:]+\])(:[1-9][0-9]{0,4})?$`)

// isOrigin reports whether text has the form that browsers send in the Origin header. Any other spelling would never match.
func isOrigin(text string) bool {
	u, err := url.Parse(text)
	if err != nil || !originPattern.MatchString(text) {
		return false
	}
	switch u.Scheme {
	case "http":
		return u.Port() != "80"
	case "https":
		return u.Port() != "443"
	}
	return true
}
