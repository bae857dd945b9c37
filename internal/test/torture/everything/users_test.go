package everything

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"

	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/torture/everything/testdata/ledger"
)

// user is an entry of the users file. The upgrade changes its roles.
type user struct {
	name               string
	role, upgradedRole string
	isPublisher        bool // has ledger.Role after the upgrade
}

var users = []user{
	{"ann", "write", "write", true},
	{"bob", "write", "tenant", true},
	{"eve", "write", "tenant", true},
	{"guest", "write", "tenant", false},
	{"reader", "read", "read", false},
	{"operator", "admin", "admin", false},
}

func password(user string) string { return "the-password-of-" + user }
func token(user string) string    { return "the-bearer-token-of-" + user }

// variable returns the prefix of the environment variables with the user's secrets.
func (u user) variable() string { return "LEDGER_" + strings.ToUpper(u.name) }

func (r *run) createUsers() {
	for _, u := range users {
		r.t.Setenv(u.variable()+"_PASSWORD", password(u.name))
		r.t.Setenv(u.variable()+"_TOKEN", token(u.name))
	}
	r.writeUsers(func(u user) string { return fmt.Sprintf("role = %q", u.role) })
	must(r.t, os.WriteFile(filepath.Join(r.secrets, "operator.token"), []byte(token("operator")), 0o600))
	r.t.Setenv("CONNECT_TOKEN", token("reader")) // for the nodes
}

// upgradeUsers assigns the new roles.
func (r *run) upgradeUsers() {
	r.writeUsers(func(u user) string {
		if u.isPublisher {
			return fmt.Sprintf("role = %q\nroles = [%q]", u.upgradedRole, ledger.Role)
		}
		return fmt.Sprintf("role = %q", u.upgradedRole)
	})
}

// writeUsers replaces the users file atomically. roles returns the lines with a user's roles.
func (r *run) writeUsers(roles func(user) string) {
	var file strings.Builder
	for _, u := range users {
		fmt.Fprintf(&file, "[[user]]\nname = %q\n%s\npassword = \"env:%[3]s_PASSWORD\"\ntoken = \"env:%[3]s_TOKEN\"\n",
			u.name, roles(u), u.variable())
	}
	path := filepath.Join(r.secrets, "users.toml")
	must(r.t, os.WriteFile(path+".new", []byte(file.String()), 0o600))
	must(r.t, os.Rename(path+".new", path))
}

// awaitUpgradedUsers waits until every member has loaded the new roles.
func (r *run) awaitUpgradedUsers() {
	for _, n := range r.members {
		r.await(fmt.Sprintf("node %d lets a publisher read the feed", n.ID), func() bool {
			return r.postTo(r.t.Context(), n, "eve", "feed", map[string]string{"topic": "a"}, nil).status == http.StatusOK
		})
	}
}

// requireRoleCheck checks that a node does not let a user without ledger.Role publish.
func (r *run) requireRoleCheck(n *proctest.Node) {
	var got response
	r.await(fmt.Sprintf("node %d responds to the guest", n.ID), func() bool {
		got = r.postTo(r.t.Context(), n, "guest", "publish", map[string]string{"account": "a", "id": "forbidden"}, nil)
		return !got.isTransient()
	})
	if got.status != http.StatusForbidden {
		r.t.Fatalf("publish without the role on node %d: status %d, want 403: %s", n.ID, got.status, got.body)
	}
}
