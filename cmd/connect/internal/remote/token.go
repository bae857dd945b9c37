package remote

import (
	"cmp"
	"encoding/json"
	"net/http"
	"os"
	"slices"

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

// send sends a request, with the token only if the port has been identified. TLS does that before
// any request. Otherwise the first request is anonymous, and is repeated if a node of this cluster
// demands a login. So a port that requires TLS, another program or another cluster gets no token.
func (c *Cluster) send(request *http.Request, address string) (*http.Response, error) {
	isIdentified := c.Transport.Scheme == "https" || c.identityAt(address).isCurrent
	if isIdentified || c.auth.token == "" {
		c.auth.authorize(request)
		return c.Transport.HTTP.Do(request)
	}

	anonymous := request.Clone(request.Context())
	anonymous.Header.Set(admin.IdentityHeader, "true")
	response, err := c.Transport.HTTP.Do(anonymous)
	if err != nil || !slices.Contains(response.Header.Values("WWW-Authenticate"), admin.BearerChallenge) {
		return response, err
	}
	_ = response.Body.Close()

	// A node of release 0.14 lacks the header, and names its cluster only after a login.
	if s := new(admin.Status); json.Unmarshal([]byte(response.Header.Get(admin.IdentityHeader)), s) == nil {
		if err := c.identify(request.Context(), address, s); err != nil {
			return nil, err
		}
	}

	if request.GetBody != nil {
		request.Body, _ = request.GetBody() // never fails for a body in memory
	}
	c.auth.authorize(request)
	return c.Transport.HTTP.Do(request)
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
