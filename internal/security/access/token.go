package access

import (
	"fmt"
	"os"
	"strings"
	"unicode"

	"github.com/connectraft/connect/internal/system/input"
	"github.com/connectraft/connect/internal/system/tomlfile"
)

// The environment variables from which client programs read their token.
const (
	TokenVariable     = "CONNECT_TOKEN"
	TokenFileVariable = "CONNECT_TOKEN_FILE"
)

// TokenBytesMax limits a token, so that it fits into a request of an unauthenticated client on every port. It leaves room for
// the 200 group IDs that Entra ID may include.
const TokenBytesMax = 14 << 10

// OwnToken returns the token of this process, "" if it has none. It is never an argument of a command, because
// every user of a machine sees those. Quotes stay: the nodes may have been given the token with them.
func OwnToken(environ func(string) string) (string, error) {
	if token := input.TrimSpace(environ(TokenVariable)); token != "" {
		return token, nil
	}
	if path := environ(TokenFileVariable); path != "" {
		return ReadToken(path)
	}
	return "", nil
}

// RereadToken returns the current token in a file from which [ReadToken] has returned first. A pipe
// can be read only once, so its token never changes.
func RereadToken(path, first string) (string, error) {
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		return first, nil
	}
	return ReadToken(path)
}

// ReadToken reads a file that has a token and nothing else. It has the same size limit as the configuration files.
func ReadToken(path string) (string, error) {
	data, err := tomlfile.Read(path)
	if err != nil {
		return "", fmt.Errorf("cannot read token file %q: %s", path, input.WhyUnreadable(path, err))
	}
	switch token := input.TrimSpace(input.Text(data)); {
	case token == "":
		return "", fmt.Errorf("%s is empty: want a token", path)
	case len(token) > TokenBytesMax || strings.ContainsFunc(token, unicode.IsControl) || strings.Contains(token, " "):
		return "", fmt.Errorf("%s: want a single line containing only the token", path)
	default:
		return token, nil
	}
}
