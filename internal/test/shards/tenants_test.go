package shards

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// The user is both the shard key and the only topic that it may read. With four nodes, each shard
// has one node that proxies its requests, and must pass on the user.
func TestTenantsKeepTheirIdentityOnEveryNode(t *testing.T) {
	const password = "a-password-of-this-test"
	t.Setenv("TENANT_PASSWORD", password)
	const user = "[[user]]\nname = %q\nrole = \"tenant\"\npassword = \"env:TENANT_PASSWORD\"\n"
	tenants := []string{"a", "b"} // in different shards
	var users string
	for _, name := range tenants {
		users += fmt.Sprintf(user, name)
	}
	usersFile := filepath.Join(t.TempDir(), "users.toml")
	noError(t, os.WriteFile(usersFile, []byte(users), 0o600))

	errTopic := statemachine.NewError("TOPIC", "the topic must be your user name")
	post := statemachine.Write("post", func(s *topics, m statemachine.Meta, a keysArgs) (uint64, error) {
		return s.Feed.Append(m, a.User, a.User, statemachine.Retention{}), nil
	}).Key("User")
	own := statemachine.ReadFeed("own", func(s *topics) *statemachine.Feed[string] { return &s.Feed }).
		Authorize(func(_ *topics, a statemachine.FeedArgs) error {
			if a.Topic != a.User {
				return errTopic
			}
			return nil
		})
	service := server.Typed(func() *topics { return new(topics) }, post, own)

	nettest.Virtual(t, func(t *testing.T) {
		c := start(t, service, 4, 2, func(cfg *config.Config) { cfg.Access.Users = usersFile })
		for i := range c.Servers {
			for j, tenant := range tenants {
				expect := func(command, args, want string) {
					t.Helper()
					url := fmt.Sprintf("http://%s:%s@%s/%s", tenant, password, c.httpAddress[i], command)
					request, err := http.NewRequest("POST", url, strings.NewReader(args))
					noError(t, err)
					request.Header.Set("Idempotency-Key", fmt.Sprint(command, i))

					response, err := c.httpClient.Do(request)
					noError(t, err)
					defer response.Body.Close()
					body, err := io.ReadAll(response.Body)
					noError(t, err)
					if got := fmt.Sprintf("%d %s", response.StatusCode, body); !strings.Contains(got, want) {
						t.Errorf("node %d, user %s, %s %s: got %q, want %q", i+1, tenant, command, args, got, want)
					}
				}

				// The nodes must ignore the user that a request names.
				other := tenants[1-j]
				expect("post", fmt.Sprintf(`{"user":%q}`, other), fmt.Sprintf("200 %d\n", i+1))
				expect("own", fmt.Sprintf(`{"topic":%q,"user":%[1]q}`, other), "TOPIC")
				expect("own", fmt.Sprintf(`{"topic":%q}`, tenant), fmt.Sprintf(`"data":%q`, tenant))
			}
		}
	})
}
