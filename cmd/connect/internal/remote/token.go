package remote

import (
	"cmp"
	"net/http"
	"os"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/security/access"
	"github.com/connectraft/connect/internal/system/input"
)

// credentials holds the bearer token that authenticates admin requests.
type credentials struct {
	file  string // --token-file
	token string // empty if none is configured
}

// load reads the token from --token-file or the environment.
func (i *credentials) load() (err error) {
	if i.file != "" {
		i.token, err = access.ReadToken(i.file)
		return err
	}
	i.token, err = access.OwnToken(os.Getenv)
	return err
}

func (i *credentials) authorize(request *http.Request) {
	if i.token != "" {
		request.Header.Set("Authorization", "Bearer "+i.current())
	}
}

// current rereads the token file, so that a command can run for longer than a token is valid.
func (i *credentials) current() string {
	if i.file == "" && input.TrimSpace(os.Getenv(access.TokenVariable)) != "" {
		return i.token
	}
	path := cmp.Or(i.file, os.Getenv(access.TokenFileVariable))
	fresh, _ := access.RereadToken(path, i.token) // fails while the file is being rewritten
	return cmp.Or(fresh, i.token)
}

// explain appends a hint to an authentication error.
func (i *credentials) explain(e *admin.Error) {
	if e.Kind == admin.KindDenied && i.token == "" {
		e.Message += " Specify a token with --token-file, $" + access.TokenFileVariable + " or $" + access.TokenVariable
	}
	if flaw := input.SecretFlaw(i.token); e.Kind == admin.KindDenied && flaw != "" {
		e.Message += " The token " + flaw + "."
	}
}
