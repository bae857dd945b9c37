package access

import (
	"bytes"
	"fmt"
	"os"
)

// The environment variables from which client programs read their token.
const (
	TokenVariable     = "CONNECT_TOKEN"
	TokenFileVariable = "CONNECT_TOKEN_FILE"
)

const tokenBytesMax = 4 << 10

// OwnToken returns the token of this process, "" if it has none. It is never an argument of a command, because
// every user of a machine sees those.
func OwnToken(environ func(string) string) (string, error) {
	if token := environ(TokenVariable); token != "" {
		return token, nil
	}
	if path := environ(TokenFileVariable); path != "" {
		return ReadToken(path)
	}
	return "", nil
}

// ReadToken reads a file that has a token and nothing else.
func ReadToken(path string) (string, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return "", err
	}
	token := bytes.TrimSpace(data)
	if len(token) == 0 || len(token) > tokenBytesMax || bytes.ContainsAny(token, " \t\r\n\x00") {
		return "", fmt.Errorf("%s: want a token and nothing else", path)
	}
	return string(token), nil
}
