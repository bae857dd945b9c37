package access

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"time"

	"github.com/connectraft/connect/internal/system/input"
)

// providerPrefix starts the name of every user of an identity provider. Names in a users file cannot contain a colon.
const providerPrefix = "oidc:"

var providerNamePattern = regexp.MustCompile(`^[!-~]{1,255}$`)

// ErrNoRole means that a token is valid, but grants no built-in role.
var ErrNoRole = errors.New("access: the token grants no built-in role")

// Claims is the content of a verified token from an identity provider.
type Claims struct {
	User   string
	Roles  []string
	Expiry time.Time
	// Withdrawn is closed when the provider withdraws the key that signed the token.
	Withdrawn <-chan struct{}
}

// Grant returns a grant that lasts until the token expires or its key is withdrawn.
func (c Claims) Grant() (Grant, error) {
	u := &user{Entry: Entry{Name: providerPrefix + c.User}, roles: slices.Compact(slices.Sorted(slices.Values(c.Roles)))}
	for _, name := range u.roles {
		u.Role = max(u.Role, parseListedRole(name))
	}
	switch {
	case !providerNamePattern.MatchString(c.User):
		return Grant{}, fmt.Errorf("the user claim is %.80q: want 1 to 255 printable ASCII characters without spaces", c.User)
	case len(u.roles) > input.RolesMax:
		return Grant{}, fmt.Errorf("the token maps to %d roles: want at most %d", len(u.roles), input.RolesMax)
	case u.Role == None:
		return Grant{}, ErrNoRole
	}
	return Grant{user: u, claims: &c}, nil
}

func (c *Claims) isValid() bool {
	select {
	case <-c.Withdrawn:
		return false
	default:
		return time.Now().Before(c.Expiry)
	}
}
