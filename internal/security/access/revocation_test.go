package access

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
)

// member is a users file with its history.
type member struct {
	usersFile
	history History
}

func newMember(t *testing.T, text string) *member {
	m := &member{usersFile: open(t, text), history: History{Peers: map[uint64][]Change{}}}
	m.Reconcile(&m.history)
	return m
}

func (m *member) edit(text string) {
	m.change(text)
	m.Reconcile(&m.history)
}

func (m *member) hear(peer *member) {
	m.history.Peers[1] = slices.Clone(peer.history.Changes)
	m.Reconcile(&m.history)
}

// rolesOf returns the roles that a token grants, or "" if it is rejected.
func (m *member) rolesOf(token string) string {
	g, _ := m.Token(token)
	return strings.Join(g.Identity().Roles, " ")
}

func tokenEntry(name, role, token string, roles ...string) string {
	text := fmt.Sprintf("[[user]]\nname = %q\nrole = %q\ntoken = %q\n", name, role, HashToken(token))
	if len(roles) > 0 {
		text += fmt.Sprintf("roles = ['%s']\n", strings.Join(roles, "', '"))
	}
	return text
}

func TestPeerOnlyTakesAccessAway(t *testing.T) {
	app := func(role string, roles ...string) string { return tokenEntry("app", role, "a", roles...) }
	for name, test := range map[string]struct{ before, after, want string }{
		"removed":             {app("write"), tokenEntry("other", "read", "b"), ""},
		"new token":           {app("write"), tokenEntry("app", "write", "b"), ""},
		"new password":        {app("write"), app("write") + "password = 'env:WEB'\n", "write"},
		"higher role":         {app("read"), app("admin"), "read"},
		"lower role":          {app("admin"), app("read"), "read"},
		"write to tenant":     {app("write"), app("tenant"), "tenant"},
		"tenant to read":      {app("tenant"), app("read"), ""},
		"custom role added":   {app("read"), app("read", "x"), "read"},
		"custom role removed": {app("read", "x", "y"), app("read", "y"), "read y"},
	} {
		edited, stale := newMember(t, test.before), newMember(t, test.before)
		grant, _ := stale.Token("a")
		edited.edit(test.after)
		stale.hear(edited)
		if got := stale.rolesOf("a"); got != test.want {
			t.Errorf("%s: roles = %q, want %q", name, got, test.want)
		}
		if isOpen := stale.Role(&grant) != None; isOpen != (test.want != "") {
			t.Errorf("%s: an earlier login remains valid: %v", name, isOpen)
		}

		stale.edit(test.after)
		if len(stale.mu.revoked) > 0 {
			t.Errorf("%s: equal files revoke %v", name, stale.mu.revoked)
		}
	}
}

func TestPeerRevokesAPassword(t *testing.T) {
	before := entry("web", Write, "old")
	edited, stale := newMember(t, before), newMember(t, before)
	stale.login("web", "old")
	edited.edit(entry("web", Write, "new"))
	stale.hear(edited)
	if _, err := stale.Password(t.Context(), from, "web", "old"); err != ErrWrong {
		t.Errorf("the old password: got %v, want ErrWrong", err)
	}
}

// b learns of each edit of a before it receives the file. a never hears from b.
func TestSecondRemovalBeatsAnEarlierUndo(t *testing.T) {
	without := tokenEntry("ops", "admin", "o")
	with := without + tokenEntry("app", "read", "a")
	a, b := newMember(t, with), newMember(t, with)
	for _, text := range []string{without, with} {
		a.edit(text)
		b.hear(a)
		b.edit(text)
	}
	a.edit(without)
	b.hear(a)
	if got := b.rolesOf("a"); got != "" {
		t.Errorf("roles = %q, want none", got)
	}
}

func TestNewSecretReinstatesAUser(t *testing.T) {
	right := tokenEntry("ops", "admin", "old")
	wrong, other := newMember(t, right), newMember(t, right)
	wrong.edit(tokenEntry("stranger", "read", "s"))
	other.hear(wrong)
	other.edit(tokenEntry("ops", "admin", "new"))
	if got := other.rolesOf("new"); got != "admin" {
		t.Errorf("roles = %q, want admin", got)
	}
}

func TestRemovingAllUsersFitsInOneMessage(t *testing.T) {
	var all strings.Builder
	for i := range usersMax {
		all.WriteString(tokenEntry(fmt.Sprint(i), "admin", fmt.Sprint(i), "x"))
	}
	edited, stale := newMember(t, all.String()), newMember(t, all.String())
	edited.edit(tokenEntry("ops", "admin", "o"))
	stale.hear(edited)

	if message, _ := json.Marshal(edited.history.Changes); len(message) > 128<<10 {
		t.Errorf("the changes have %d bytes", len(message))
	}
	if left := len(stale.current.Load().users); left > 0 {
		t.Errorf("%d users remain", left)
	}
}

// Facts are stored, and compared between releases.
func TestFactIsStable(t *testing.T) {
	if got := (&Entry{Name: "app"}).fact(userFact, ""); got != "uknBkBDMzCLk" {
		t.Errorf("fact = %s", got)
	}
}
