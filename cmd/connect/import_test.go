package main_test

import (
	"bytes"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/waittest"
	"github.com/connectraft/connect/node/backup"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// tally has a Map, so that disk storage has something to store.
type tally struct{ Counts statemachine.Map[string, int] }

func newTally() *tally { return new(tally) }

var addToTally = statemachine.Write("add", func(s *tally, _ statemachine.Meta, amount int) (int, error) {
	count, _ := s.Counts.Get("total")
	s.Counts.Set("total", count+amount)
	return count + amount, nil
})

// newImportedSite restores and starts a cluster from an import of three groups, whose totals are 10, 20 and 30.
func newImportedSite(t *testing.T, size uint64, storage string) *site {
	s := newSite(t, size, "1m")
	s.head += fmt.Sprintf("[state]\nstorage = %q\n", storage)
	s.keepsDisks = true
	s.write()

	var machines []statemachine.Machine
	for _, total := range []int{10, 20, 30} {
		machine, err := statemachine.NewMachine(func() *tally {
			loaded := newTally()
			loaded.Counts.Set("total", total)
			return loaded
		}, addToTally)
		s.must(err)
		machines = append(machines, machine)
	}
	var imported bytes.Buffer
	file := filepath.Join(s.dir, "imported.backup")
	s.must(backup.Import(&imported, 1000, machines...))
	s.must(os.WriteFile(file, imported.Bytes(), 0o600))

	for id := uint64(1); id <= size; id++ {
		expect(t, 0, "restore", file, "--config", s.file(), "--id", fmt.Sprint(id), "--data", s.data(id))
	}
	for id := range size {
		s.startTally(id + 1)
	}
	s.run("status", "--wait")
	return s
}

func (s *site) startTally(id uint64) {
	s.t.Helper()
	opened, err := server.Open(s.config(id), server.Typed(newTally, addToTally), slog.New(slog.NewTextHandler(s, nil)))
	s.must(err)
	s.servers[id] = opened
}

// checkUnlisted checks the groups that status warns of. ids is "" for no warning.
func (s *site) checkUnlisted(ids string) {
	s.t.Helper()
	status := s.run("status", "--wait")
	_, command, _ := strings.Cut(status, "Run connect group create ")
	if got, _, _ := strings.Cut(command, " before"); got != ids {
		s.t.Errorf("want the unlisted groups %q:\n%s", ids, status)
	}
	if ids != "" && !strings.Contains(status, "neither served nor backed up") {
		s.t.Errorf("the warning lacks the phrase that 0.13 searches for:\n%s", status)
	}
}

// This follows the comment of backup.Import on several groups.
func TestGroupCreateKeepsImportedGroups(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	for storage, size := range map[string]uint64{"memory": 2, "disk": 1} {
		t.Run(storage, func(t *testing.T) {
			t.Parallel()
			s := newImportedSite(t, size, storage)
			s.checkUnlisted("2 3")
			early := s.try("backup", "--output", filepath.Join(s.dir, "early.backup"))
			if early.code != 0 || !strings.Contains(early.stderr, "nor backed up: 2 3") {
				t.Errorf("want a backup that warns of groups 2 and 3: %+v", early)
			}
			s.run("group", "create", "2", "3")
			for id := range size {
				proctest.Within(t, waittest.Max, "every member runs group 3", func() bool { return s.servers[id+1].Node().Group(3) != nil })
			}
			s.checkUnlisted("")

			added := size + 1
			s.addMember(added, "join = true\n")
			s.startTally(added)
			s.run("member", "add", s.admin(added))
			s.checkUnlisted("")
			for group := uint64(1); group <= 3; group++ {
				if total, err := addToTally.Call(t.Context(), s.servers[added].Group(group), 0); err != nil || total != 10*int(group) {
					t.Errorf("group %d has the total %d, %v; want %d", group, total, err, 10*group)
				}
			}

			saved := s.run("backup", "--json", "--output", filepath.Join(s.dir, "saved.backup"))
			if groups := decode[struct{ Groups []any }](t, saved).Groups; len(groups) != 3 {
				t.Errorf("the backup has %d groups, want 3: %s", len(groups), saved)
			}
		})
	}
}

func TestWarningOfUnlistedGroupsEnds(t *testing.T) {
	t.Parallel()
	s := newImportedSite(t, 1, "memory")
	proctest.Within(t, waittest.Max, "the node logs the warning", func() bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		return strings.Contains(s.output.String(), `msg="state warning"`)
	})

	s.run("group", "create", "2")
	s.checkUnlisted("3")
	s.run("group", "remove", "2")
	s.checkUnlisted("3")

	machine, err := statemachine.NewMachine(newTally, addToTally)
	s.must(err)
	_, err = s.servers[1].Node().StartGroup(3, machine)
	s.must(err)
	s.checkUnlisted("")
}

// A new voter lacks the imported data, so creating the groups would start a second, empty history of them.
func TestUnlistedGroupIsNotCreatedAfterAVoterWasAdded(t *testing.T) {
	t.Parallel()
	s := newImportedSite(t, 1, "memory")
	s.addMember(2, "join = true\n")
	s.startTally(2)
	s.run("member", "add", s.admin(2))

	if r := s.try("group", "create", "2"); r.code != 1 || !strings.Contains(r.stderr, "voters 2 would start it empty") {
		t.Errorf("exit code %d: %s", r.code, r.stderr)
	}

	s.run("member", "remove", "2")
	s.run("group", "create", "2")
}
