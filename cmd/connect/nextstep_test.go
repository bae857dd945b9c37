package main_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/test/porttest"
	"github.com/connectraft/connect/internal/test/proctest"
)

// printedCommand returns the arguments of the first indented command with the given prefix, or nil.
func printedCommand(output, prefix string) []string {
	for line := range strings.Lines(output) {
		if strings.HasPrefix(line, " ") && strings.HasPrefix(strings.TrimSpace(line), prefix) {
			return proctest.Words(line)[1:]
		}
	}
	return nil
}

func TestCommandsWarnOfUnjoinedGroups(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		command string // FOUR and FIVE stand for the addresses of those nodes
		member  uint64 // the member that lacks group 20 afterward
		votes   bool
	}{
		{"member promote 4", 4, true},
		{"member replace 4=FIVE", 5, false},
		{"member add FOUR --learner --group 1", 4, false},
	} {
		t.Run(test.command, func(t *testing.T) {
			t.Parallel()
			f := newFake(t, 3, 1)
			four, five := f.add(t, 4, admin.StateWaiting), f.add(t, 5, admin.StateWaiting)
			one := "--admin=" + f.address(1)
			if r := expect(t, 0, "member", "add", "--learner", four.self.Admin, one); strings.Contains(r.stderr, "warning") {
				t.Errorf("the learner has every group, but the command warns: %s", r.stderr)
			}
			f.set(func() { f.groups[20] = &admin.Membership{Group: 20, Version: 1, Voters: f.groups[1].Voters} })

			command := strings.NewReplacer("FOUR", four.self.Admin, "FIVE", five.self.Admin).Replace(test.command)
			r := expect(t, 0, append(strings.Fields(command), one)...)
			if want := fmt.Sprintf("warning: member %d does not replicate group 20;", test.member); !strings.Contains(r.stderr, want) {
				t.Fatalf("stderr = %q, want %q", r.stderr, want)
			}

			if r := expect(t, 0, printedCommand(r.stderr, "connect member add")...); strings.Contains(r.stderr, "warning") {
				t.Errorf("the printed command warns: %s", r.stderr)
			}
			f.set(func() {
				for id, m := range f.groups {
					if found, votes := m.Find(test.member); found == nil || votes != test.votes {
						t.Errorf("group %d: member = %v, votes = %v, want a member with votes = %v", id, found, votes, test.votes)
					}
				}
			})
		})
	}
}

// The command that follows a recovery names no lost machine, and no token that cannot change the membership.
func TestRecoverPrintsARunnableCommand(t *testing.T) {
	t.Parallel()
	for role, hasToken := range map[string]bool{"read": false, "admin": true} {
		dir, addresses := t.TempDir(), porttest.Addresses(t, 15) // nothing listens there
		file, users, token := filepath.Join(dir, "cluster.toml"), filepath.Join(dir, "users.toml"), filepath.Join(dir, "token")
		expect(t, 0, "user", "add", "ann", "--role", role, "--users", users, "--token-file", token)
		text := fmt.Sprintf("[cluster]\nid = 'test'\n[access]\nusers = %q\n", users)
		for i := range 5 {
			text += fmt.Sprintf("[[member]]\nid = %d\nadmin = %q\npeer = %q\nclient = %q\n", i+1, addresses[i], addresses[5+i], addresses[10+i])
		}
		must(os.WriteFile(file, []byte(text), 0o600))
		one, four := filepath.Join(dir, "1"), filepath.Join(dir, "4")
		writeDataDir(t, one, 1, 1)
		writeDataDir(t, four, 4, 1)

		r := expect(t, 0, "recover", "--apply", one, four, "--config", file, "--token-file", token)
		want := "member add " + addresses[3] + " --admin " + addresses[0]
		if hasToken {
			want += " --token-file " + token
		}
		if got := strings.Join(printedCommand(r.stdout, "connect member add"), " "); got != want {
			t.Errorf("role %s: recover printed %q, want %q", role, got, want)
		}
	}
}
