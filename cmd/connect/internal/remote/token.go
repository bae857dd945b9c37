package remote

import (
	"net/http"
	"os"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/security/access"
	"github.com/connectraft/connect/internal/system/input"
)

// identity is the token that the command shows to members.
type identity struct {
	file  string // flag
	token string // "" = there is none
}

// load takes the token from where the command line or the environment says.
func (i *identity) load() (err error) {
	if i.file != "" {
		i.token, err = access.ReadToken(i.file)
		return err
	}
	i.token, err = access.OwnToken(os.Getenv)
	return err
}

func (i *identity) sign(request *http.Request) {
	if i.token != "" {
		request.Header.Set("Authorization", "Bearer "+i.token)
	}
}

// explain adds advice to a member's refusal of the token.
func (i *identity) explain(e *admin.Error) {
	if e.Kind == admin.KindDenied && i.token == "" {
		e.Message += " Specify a token with --token-file, $" + access.TokenFileVariable + " or $" + access.TokenVariable
	}
	if flaw := input.SecretFlaw(i.token); e.Kind == admin.KindDenied && flaw != "" {
		e.Message += " The token " + flaw + "."
	}
}
