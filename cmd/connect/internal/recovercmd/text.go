package recovercmd

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/connectraft/connect/cmd/connect/internal/cli"
	"github.com/connectraft/connect/cmd/connect/internal/remote"
	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/operate/recovery"
)

// survivorRow is an output row that describes one surviving replica.
type survivorRow struct {
	Group     uint64 `json:"group"`
	Member    uint64 `json:"member"`
	Place     string `json:"place"` // the data directory, or the admin address of a running node
	LastTerm  uint64 `json:"last_term"`
	LastIndex uint64 `json:"last_index"`
	Commit    uint64 `json:"commit"`
	// Until is the timestamp of the last entry known to be committed.
	Until time.Time `json:"until,omitzero"`
	Best  bool      `json:"best"`
	// Uncertain is the number of trailing entries that are not known to be committed. It is set only if Best is.
	Uncertain uint64 `json:"uncertain,omitempty"`
	Problem   string `json:"problem,omitempty"`
}

func (r *recoverRun) rows(v *recovery.Verdict) (rows []survivorRow) {
	for _, c := range v.Groups {
		for _, s := range r.survivors() {
			g := s.Groups[c.Group]
			if g == nil || slices.Contains(v.Behind, s) {
				continue
			}
			row := survivorRow{Group: c.Group, Member: s.ID, Place: cmp.Or(s.Dir, s.Admin), LastTerm: g.Last.Term,
				LastIndex: g.Last.Index, Commit: g.Commit, Until: g.Until, Best: s == c.Best, Problem: cmp.Or(g.Unusable, g.Corruption)}
			if row.Best {
				row.Uncertain = c.Uncertain
			}
			rows = append(rows, row)
		}
	}
	return rows
}

// print prints the log position of each surviving replica, and the replica chosen for each group.
func (r *recoverRun) print(v *recovery.Verdict) error {
	if len(v.Missing) > 0 {
		r.Logf("warning: no survivor has group %s; a recovery loses all of that data", overview.IDs(v.Missing))
	}
	if len(v.Unlisted) > 0 {
		r.Logf("warning: group 1 may have lost the creation of group %s; unless the program starts such a group itself, it is neither "+
			"served nor backed up until you run connect group create after the recovery", overview.IDs(v.Unlisted))
	}

	rows := r.rows(v)
	if r.JSON {
		return remote.PrintLines(r.Cluster, rows)
	}
	t := cli.NewTable(r.OutOrStdout())
	t.Line("GROUP", "MEMBER", "AT", "LAST", "TERM", "COMMITTED", "UNTIL", "LOG")
	for _, row := range rows {
		t.Line(row.Group, row.Member, row.Place, row.LastIndex, row.LastTerm, row.Commit, timeText(row.Until),
			cmp.Or(row.Problem, "whole"))
	}
	if err := t.Flush(); err != nil {
		return err
	}
	for _, c := range v.Groups {
		r.printChoice(&c)
	}
	for _, reason := range v.Unrecoverable {
		r.Printf("%s\n", reason)
	}
	for _, s := range r.stopped {
		if s.Ended != "" && slices.ContainsFunc(v.Groups, func(c recovery.Choice) bool { return !slices.Contains(c.Present, s.ID) }) {
			r.Printf("member %d archived its previous log in %s; that log was ignored but may be newer: to include it, copy %s, "+
				"move the archived files back into place in the copy, and pass the copy\n", s.ID, s.Ended, s.Dir)
		}
	}
	for _, s := range v.Behind {
		r.Printf("member %d at %s belongs to an earlier generation: the cluster was restored or recovered without it\n", s.ID,
			cmp.Or(s.Dir, s.Admin))
	}
	return nil
}

func (r *recoverRun) printChoice(c *recovery.Choice) {
	g := c.Best.Groups[c.Group]
	r.Printf("group %d: member %d has the newest log; voters: %s; surviving: %s\n", c.Group, c.Best.ID, overview.IDs(c.Voters),
		cmp.Or(overview.IDs(c.Present), "none"))
	if !g.Until.IsZero() && !c.HasQuorum {
		r.Printf("  writes that were acknowledged after %s may be missing\n", timeText(g.Until))
	} else if g.Corruption != "" && !c.HasQuorum {
		r.Printf("  writes after index %d may be missing\n", g.Last.Index)
	}
	if c.Uncertain > 0 && !c.HasQuorum {
		r.Printf("  possibly uncommitted entries at the end of the log, which recovery will commit: %d\n", c.Uncertain)
	}
}

func timeText(t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return t.UTC().Format("2006-01-02T15:04:05.000Z")
}

// suggestRecovery prints the command to run after a dry run.
func (r *recoverRun) suggestRecovery(v *recovery.Verdict, abandon bool) error {
	if r.JSON {
		return nil
	}
	command := "connect recover --apply"
	if abandon {
		command += " --abandon-living"
	}
	args := []string{r.ConnectionFlags().Complete(command)}
	for _, s := range r.stopped {
		args = append(args, overview.ShellQuote(s.Dir))
	}
	if v.Done {
		r.Printf("member %d is already recovered as the only member: start it\n", v.Target.ID)
		if len(v.Behind)+len(v.Sources) == 0 {
			return nil
		}
		r.Printf("to rename the data directories of the other members:\n  %s\n", strings.Join(args, " "))
		return nil
	}
	if r.saved.path == "" {
		r.Printf("a backup may be newer: to compare first, pass its file or directory with --backup\n")
	}
	if slices.ContainsFunc(v.Groups, func(c recovery.Choice) bool { return len(c.Voters) > 1 }) {
		r.Printf("if the missing voters are only stopped or unreachable, start or reconnect them instead, which loses nothing\n")
	}
	r.Printf("nothing was changed; to recover the cluster with member %d as its only member:\n  %s\n", v.Target.ID,
		strings.Join(args, " "))
	return nil
}

// report prints the result of a recovery and the operator's next steps.
func (r *recoverRun) report(v *recovery.Verdict, result *recovery.Result) error {
	if r.JSON {
		return r.PrintJSON(map[string]any{"member": v.Target.ID, "directory": v.Target.Dir, "generation": result.Generation,
			"renamed": result.Archived, "saved_wal": result.SavedWAL, "unlisted_groups": v.Unlisted})
	}
	r.Printf("member %d is now the only member, in generation %s of cluster %q\n", v.Target.ID, result.Generation, v.Cluster)
	if v.Done {
		r.Printf("it was already the only voter, and its log was not changed\n")
	}
	for _, dir := range slices.Sorted(maps.Keys(result.Archived)) {
		r.Printf("%s was renamed to %s\n", dir, result.Archived[dir])
	}
	if result.SavedWAL != "" {
		r.Printf("the log was repaired; the corrupt files are kept in %s\n", result.SavedWAL)
	}

	r.Printf("next:\n  start member %d on %s\n", v.Target.ID, v.Target.Dir)
	for _, id := range v.Unlisted {
		r.Printf("  unless the program starts group %d with StartGroup, create it again before any connect member add; it keeps its data:\n    %s\n",
			id, r.adminCommand(v, fmt.Sprint("connect group create ", id)))
	}
	if len(v.Missing) > 0 {
		r.Printf("  the groups that no survivor has block membership changes and backups; if another directory or a backup has them, "+
			"keep it; then remove them, which cannot be undone:\n    %s\n",
			r.adminCommand(v, "connect group remove "+overview.IDs(v.Missing)))
	}
	if others := r.otherSurvivors(v); others != "" {
		r.Printf("  keep a copy of the other survivors' data, start them with empty directories, and add them:\n    %s\n",
			r.adminCommand(v, "connect member add"+others))
	}
	r.Printf("  restart the continuous backup, if you have one, with a new directory: it exits after a recovery\n")
	if result.SavedWAL == "" || len(r.Configured) != 1 { // a repaired single node needs no others
		r.Printf("  to add machines, see \"Recover without the majority\" in docs/incidents.md\n")
	}
	return nil
}

// otherSurvivors returns the admin addresses of the survivors besides the target, each after a space. They come from the cluster
// file, because recovery has removed them from the membership. A command would wait in vain for the file's other members.
func (r *recoverRun) otherSurvivors(v *recovery.Verdict) (addresses string) {
	for _, m := range remote.EndpointsOf(r.Configured) {
		hasSurvived := slices.ContainsFunc(r.survivors(), func(s *recovery.Survivor) bool { return s.ID == m.ID })
		if hasSurvived && m.ID != v.Target.ID {
			addresses += " " + overview.ShellQuote(m.Admin)
		}
	}
	return addresses
}

// adminCommand completes a command that changes the recovered cluster. A recovery needs only the role read, so its token is
// included only if it is known to suffice.
func (r *recoverRun) adminCommand(v *recovery.Verdict, command string) string {
	if i := slices.IndexFunc(r.Endpoints, func(m admin.Member) bool { return m.ID == v.Target.ID }); i >= 0 {
		command += " --admin " + overview.ShellQuote(r.Endpoints[i].Admin)
	}
	flags := r.ConnectionFlags()
	flags.ReadOnly = !r.IsListedAdmin()
	return flags.Complete(command)
}
