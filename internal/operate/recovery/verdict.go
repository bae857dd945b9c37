package recovery

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/engine/identity/generation"
	"github.com/connectraft/connect/internal/operate/overview"
)

// Choice identifies the survivor with the newest log of a group, and records whether a quorum survived.
type Choice struct {
	Group     uint64
	Best      *Survivor
	Voters    []uint64 // member IDs of the voters in Best's configuration
	Present   []uint64 // surviving voters with intact data
	HasQuorum bool     // whether Present is a quorum
	// IsComplete is set if Best has every acknowledged write. Besides HasQuorum, this requires a quorum of each configuration whose
	// replacement is not known to be committed, because its voters may have elected another leader.
	IsComplete bool
	// Uncertain is the number of trailing entries not known to be committed. Recovery commits them.
	Uncertain uint64
}

// Verdict is the recovery plan for a cluster.
type Verdict struct {
	Cluster string
	// Target is the survivor that continues alone. It is nil if no suitable data directory is available.
	Target *Survivor
	Groups []Choice // sorted by group ID
	// Unrecoverable lists the groups that cannot be recovered from any survivor, with the reasons.
	Unrecoverable []string
	// Missing lists the groups of the catalog that are not in Groups. It is empty for a sharded cluster.
	Missing []uint64
	// Unlisted lists the groups in Groups that the catalog has neither created nor removed, if the recovery may discard entries of
	// group 1. Either their creation is lost, or the program starts them itself. It is empty for a sharded cluster.
	Unlisted []uint64
	// Behind lists the survivors from an earlier generation, which a previous recovery excluded.
	Behind []*Survivor
	// Sources are the other directories of the current generation. The target copies groups from them where they are
	// newer.
	Sources []*Survivor
	// Objections are the reasons not to recover, each with an alternative.
	Objections []string
	// Done is set if the target is already recovered, and only the other directories remain to be archived.
	Done bool

	// repairsLog is set if the target is already the only voter, but its log is corrupt.
	repairsLog bool
	// lostGroupErr is set if the target is already the only voter, but has lost all usable data of one of its groups.
	lostGroupErr error
}

// Assess compares the survivors and plans a recovery. It returns an error if they are inconsistent with each other.
func Assess(survivors []*Survivor) (*Verdict, error) {
	v := &Verdict{}
	current, err := v.partition(survivors)
	if err != nil {
		return nil, err
	}
	for _, id := range groupsOf(current) {
		c, err := choose(id, current)
		if err != nil {
			return nil, err
		}
		if c.Best != nil {
			v.Groups = append(v.Groups, c)
			continue
		}
		for _, s := range current {
			if g := s.Groups[id]; g != nil && g.Unusable != "" {
				v.Unrecoverable = append(v.Unrecoverable, fmt.Sprintf("group %d cannot be recovered from %s: %s", id, s.location(), g.Unusable))
			}
		}
	}
	v.compareCatalog(current)
	v.chooseTarget(current)
	v.preferTarget()
	v.findObjections(current)
	return v, nil
}

// preferTarget chooses the target for each group in which no other member has a longer log.
func (v *Verdict) preferTarget() {
	for i := range v.Groups {
		if c := &v.Groups[i]; v.Target != nil && c.isUpToDate(v.Target) {
			c.Best = v.Target
		}
	}
}

// isUpToDate reports whether s is Best, or has an intact log with the same last entry.
func (c *Choice) isUpToDate(s *Survivor) bool {
	g := s.Groups[c.Group]
	return s == c.Best || g != nil && g.Corruption == "" && g.Unusable == "" && g.Last == c.Best.Groups[c.Group].Last
}

// partition checks that the survivors belong to one cluster. It returns those of the newest generation, and adds the others to
// Behind.
func (v *Verdict) partition(survivors []*Survivor) (current []*Survivor, _ error) {
	var newest generation.ID
	for _, s := range survivors {
		newest = max(newest, s.Generation)
		v.Cluster = cmp.Or(v.Cluster, s.Cluster)
		if s.Cluster != v.Cluster {
			return nil, fmt.Errorf("%s belongs to cluster %q, but another survivor belongs to cluster %q",
				s.location(), s.Cluster, v.Cluster)
		}
	}
	for _, s := range survivors {
		if s.Generation != newest {
			v.Behind = append(v.Behind, s)
			continue
		}
		for _, other := range current {
			if conflict(s.UUID, other.UUID) || conflict(s.Origin, other.Origin) { // equal terms and indexes do not mean equal entries
				return nil, fmt.Errorf("%s and %s belong to two clusters with the same name: stop all nodes and pass only the directories of one "+
					"cluster; use connect wal dump to inspect them", other.location(), s.location())
			}
			if other.ID == s.ID {
				return nil, fmt.Errorf("%s and %s both belong to member %d: pass only the most recently used directory",
					other.location(), s.location(), s.ID)
			}
		}
		current = append(current, s)
	}
	return current, nil
}

// conflict reports whether two identifiers are both known, and differ.
func conflict(a, b string) bool { return a != "" && b != "" && a != b }

func (s *Survivor) location() string { return cmp.Or(s.Dir, "the node at "+s.Admin) }

func groupsOf(survivors []*Survivor) []uint64 {
	all := map[uint64]bool{}
	for _, s := range survivors {
		for id := range s.Groups {
			all[id] = true
		}
	}
	return slices.Sorted(maps.Keys(all))
}

// choose finds the survivor with the newest log of a group. Between equal logs it prefers the target of an interrupted
// recovery, then an intact log, then an available directory.
func choose(id uint64, survivors []*Survivor) (Choice, error) {
	c := Choice{Group: id}
	for _, s := range survivors {
		g := s.Groups[id]
		if g != nil && g.Unusable == "" && g.Last.Index > 0 && (c.Best == nil || better(id, s, c.Best)) {
			c.Best = s
		}
	}
	if c.Best == nil {
		return c, nil
	}
	best := c.Best.Groups[id]
	commit := best.Commit
	for _, s := range survivors {
		g := s.Groups[id]
		if g == nil || s == c.Best {
			continue
		}
		commit = max(commit, min(g.Commit, best.Last.Index))
		bestTerm, otherTerm := best.termAt(g.Commit), g.termAt(g.Commit)
		known := g.Commit
		if !c.Best.Interrupted { // an interrupted target has already copied the available entries
			known = max(known, g.storedCommit)
		}
		if known > best.Last.Index || bestTerm != 0 && otherTerm != 0 && bestTerm != otherTerm {
			return c, fmt.Errorf("group %d: member %d has committed entry %d, which is missing from the newer log of member %d: "+
				"a disk has lost data; pass only the directories that you trust", id, s.ID, known,
				c.Best.ID)
		}
	}
	c.Uncertain = best.Last.Index - commit
	voters := slices.Concat(best.State.GetVoters(), best.State.GetVotersOutgoing())
	c.Voters = members(voters)
	intact := slices.DeleteFunc(slices.Clone(survivors), func(s *Survivor) bool {
		g := s.Groups[id]
		return g == nil || g.Corruption != "" || g.Unusable != ""
	})
	for _, s := range intact {
		if s.isAmong(voters, c.Best) {
			c.Present = append(c.Present, s.ID)
		}
	}
	slices.Sort(c.Present)
	hasQuorum := func(state *pb.ConfState) bool {
		return c.hasQuorum(state.GetVoters(), intact) && c.hasQuorum(state.GetVotersOutgoing(), intact)
	}
	c.HasQuorum = hasQuorum(best.State)
	c.IsComplete = c.HasQuorum && len(voters) > 0
	for index, state := range best.before {
		c.IsComplete = c.IsComplete && (index <= commit || hasQuorum(state))
	}
	return c, nil
}

func better(group uint64, a, b *Survivor) bool {
	x, y := a.Groups[group], b.Groups[group]
	return cmp.Or(x.Last.Compare(y.Last), boolToInt(a.Interrupted)-boolToInt(b.Interrupted),
		boolToInt(x.Corruption == "")-boolToInt(y.Corruption == ""), boolToInt(a.Dir != "")-boolToInt(b.Dir != ""), cmp.Compare(b.ID, a.ID)) > 0
}

func boolToInt(b bool) int {
	if b {
		return 1
	}
	return 0
}

// hasQuorum reports whether present includes a quorum of voters. An empty set, as in a non-joint configuration, counts as met.
func (c *Choice) hasQuorum(voters []uint64, present []*Survivor) bool {
	count := 0
	for _, s := range present {
		if s.isAmong(voters, c.Best) {
			count++
		}
	}
	return len(voters) == 0 || count > len(voters)/2
}

// chooseTarget picks the stopped survivor that is best for the most groups, to minimize copying.
func (v *Verdict) chooseTarget(current []*Survivor) {
	best := func(s *Survivor) (count int) {
		for _, c := range v.Groups {
			if c.isUpToDate(s) {
				count++
			}
		}
		return count
	}
	for _, s := range current {
		if s.Dir == "" || s.Admin != "" || len(s.Groups) == 0 {
			continue
		}
		if t := v.Target; t == nil || cmp.Or(boolToInt(s.Interrupted)-boolToInt(t.Interrupted), best(s)-best(t),
			cmp.Compare(t.ID, s.ID)) > 0 {
			v.Target = s
		}
	}
	for _, s := range current {
		if s.Dir != "" && s.Admin == "" && s != v.Target {
			v.Sources = append(v.Sources, s)
		}
	}
	v.Done = v.Target != nil && !v.Target.Interrupted && len(v.Groups) > 0
	for _, c := range v.Groups {
		state := c.Best.Groups[c.Group].State
		v.Done = v.Done && c.Best == v.Target && len(c.Voters) == 1 && slices.Equal(state.GetVoters(), []uint64{c.Best.ReplicaID})
	}
	if v.Done {
		v.checkSoleVoter()
	}
	if v.Done { // members that have joined since the recovery keep their directories
		v.Sources = slices.DeleteFunc(v.Sources, func(s *Survivor) bool {
			return slices.ContainsFunc(v.Groups, func(c Choice) bool {
				return s.isAmong(ids(c.Best.Groups[c.Group].State), c.Best)
			})
		})
	}
}

// findObjections looks for reasons not to recover: a leader, a surviving quorum, or a running node with the newest
// log.
func (v *Verdict) findObjections(current []*Survivor) {
	if v.Done {
		return
	}
	for _, c := range v.Groups {
		for _, s := range current {
			if g := s.Groups[c.Group]; g != nil && s.Admin != "" && g.Leader != 0 {
				v.Objections = append(v.Objections, fmt.Sprintf("group %d has a leader, member %d", c.Group, g.Leader))
				break
			}
		}
	}
	lacksQuorum := slices.ContainsFunc(v.Groups, func(c Choice) bool { return !c.HasQuorum })
	interrupted := v.Target != nil && v.Target.Interrupted
	if !lacksQuorum && !interrupted && !v.repairsLog && len(v.Groups) > 0 {
		objection := fmt.Sprintf("a quorum has survived: start members %s with their data directories, and no data is lost",
			overview.IDs(v.Groups[0].Present))
		if i := slices.IndexFunc(v.Groups, func(c Choice) bool { return len(c.Voters) == 0 }); i >= 0 {
			objection = fmt.Sprintf("the log of group %d has lost its membership: restore a backup", v.Groups[i].Group)
		}
		v.Objections = append(v.Objections, objection)
	}
	if len(v.Objections) > 0 {
		return
	}
	for _, s := range current {
		var newestIn []uint64
		for _, c := range v.Groups {
			if c.Best == s && s.Admin != "" {
				newestIn = append(newestIn, c.Group)
			}
		}
		if len(newestIn) > 0 {
			v.Objections = append(v.Objections, fmt.Sprintf("member %d, running at %s, has the newest log of group %s: "+
				"stop it and pass its data directory (or a copy) too", s.ID, s.Admin, overview.IDs(newestIn)))
		}
	}
}

// Err returns an error if recovery is impossible. It does not consider Objections.
func (v *Verdict) Err() error {
	switch {
	case len(v.Groups) == 0:
		return errors.New("no survivor has recoverable data")
	case v.Target == nil:
		return errors.New("no data directory of a stopped member was found: stop the member with the newest log and pass its directory")
	}
	return v.lostGroupErr
}
