package overview

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/connectraft/connect/internal/operate/admin"
)

// firstGroup includes every member of the cluster.
const firstGroup = 1

const (
	groupsShown      = 50
	eventsShown      = 60
	lagThreshold     = 1000            // entries behind at which a member is reported
	eventMergeWindow = 2 * time.Second // identical events from several members within this window are merged
)

// Cluster is the response to GET /v1/cluster: the data for the status page, as collected by one node.
type Cluster struct {
	Cluster string    `json:"cluster"`
	Self    uint64    `json:"self"` // responding node
	Time    time.Time `json:"time"` // responding node's clock
	// Verdict describes the cluster's problem. It is empty if all members are healthy and a leader is serving.
	Verdict          string         `json:"verdict,omitempty"`
	Serving          bool           `json:"serves"`
	FailureTolerance int            `json:"spare"` // number of further voter failures that the cluster tolerates
	Advice           []Advice       `json:"advice"`
	Warnings         []Warning      `json:"warnings,omitempty"`
	Members          []MemberStatus `json:"members"`
	Changes          []Activity     `json:"changes"`
	Groups           Groups         `json:"groups"`
	Events           []Event        `json:"events"` // newest first

	Watchers Watchers `json:"subscribers"`
	// MayInspect is set if the service is typed, and the viewer may list its effects and timers.
	MayInspect bool `json:"may_inspect,omitempty"`
	// Placement is nil unless the cluster is sharded.
	Placement *Placement `json:"placement,omitempty"`
}

// MemberStatus is a member's status, with metrics aggregated over its groups.
type MemberStatus struct {
	Row
	Votes   bool   `json:"votes"`
	Version string `json:"version,omitempty"`
	Uptime  int64  `json:"uptime_seconds,omitempty"`
	// Silent is how long the member has been unreachable.
	Silent     float64           `json:"silent_seconds,omitempty"`
	MaxLag     uint64            `json:"most_lag"` // maximum over all groups
	LagGroup   uint64            `json:"lag_group,omitempty"`
	Log        admin.Log         `json:"log"`
	Disk       admin.Disk        `json:"disk"`
	TimeSeries *admin.TimeSeries `json:"figures,omitempty"` // nil if not reported
	Stages     []admin.Stage     `json:"stages,omitempty"`
}

// Activity is a membership change or snapshot transfer in progress.
type Activity struct {
	Node    uint64    `json:"node"`
	Group   uint64    `json:"group"`
	Text    string    `json:"text"`
	Started time.Time `json:"begun,omitzero"`
	Part    float64   `json:"part,omitempty"` // completed fraction; 0 if unknown
}

// Groups lists up to groupsShown groups, unhealthy ones first.
type Groups struct {
	All       int     `json:"all"`
	Unhealthy int     `json:"troubled"`
	Found     int     `json:"found"` // groups that match the search
	Shown     []Group `json:"shown"`
}

// Group is a group's status, aggregated over its members.
type Group struct {
	Group   uint64   `json:"group"`
	Leader  uint64   `json:"leader"` // 0 if no member reports itself as leader
	Term    uint64   `json:"term"`
	Commit  uint64   `json:"commit"`
	Lag     uint64   `json:"lag"`     // maximum over all members
	Members []uint64 `json:"members"` // responding members of the group
	Problem string   `json:"trouble,omitempty"`
}

// Event is an event that one or more members reported at about the same time.
type Event struct {
	Time  time.Time `json:"time"`
	Nodes []uint64  `json:"nodes"`
	Group uint64    `json:"group,omitempty"`
	More  int       `json:"more,omitempty"` // similar events that closely preceded it
	Kind  string    `json:"kind"`
	Text  string    `json:"text"`
	Bad   bool      `json:"bad,omitempty"`
}

// Of combines the members' responses to GET /v1/status?group=1&recent=true. downtime holds how long each unreachable member has
// been down. prefix filters the groups by their decimal ID.
func Of(responses []Response, downtime map[uint64]time.Duration, prefix string) *Cluster {
	rows := Rows(responses, firstGroup)
	c := &Cluster{Advice: append([]Advice{}, Next(responses, rows, firstGroup)...), Members: []MemberStatus{}, Changes: []Activity{}}
	if err := Verdict(rows); err != nil {
		c.Verdict = err.Error()
	}
	membership, groups := Newest(responses, firstGroup), groupsOf(responses)
	for i := range rows {
		m := MemberStatus{Row: rows[i], Silent: downtime[rows[i].ID].Seconds()}
		if membership != nil {
			_, m.Votes = membership.Find(m.ID)
		}
		m.addDetails(groups)
		c.Serving = c.Serving || m.serves
		c.Members = append(c.Members, m)
	}
	c.FailureTolerance = spareVoters(responses, rows)
	if c.Placement = placementIn(rows); c.Placement != nil {
		c.Serving = c.Placement.Unavailable == 0
	}
	for i := range responses {
		if s := responses[i].Status; s != nil {
			c.Changes = append(c.Changes, changesOf(s)...)
		}
	}
	c.Groups = filterGroups(groups, prefix)
	c.Warnings = Warnings(rows)
	c.Events = eventsOf(responses)
	c.Watchers = sumWatchers(responses)
	return c
}

// addDetails fills in the fields that only the status page shows.
func (m *MemberStatus) addDetails(groups map[uint64]*Group) {
	s := &m.status
	m.Version, m.Uptime, m.Log, m.Disk = s.Version, s.UptimeSeconds, s.Log, s.Disk
	if s.Recent == nil {
		return
	}
	m.TimeSeries, m.Stages = &s.Recent.TimeSeries, s.Recent.Stages
	for _, g := range s.Recent.Groups {
		if lag := groups[g.Group].lagOf(m.ID, &g); lag > m.MaxLag {
			m.MaxLag, m.LagGroup = lag, g.Group
		}
	}
}

// lagOf returns how many entries are committed anywhere and not applied on one member. It returns 0 for a member that
// has no replica of the group, or has left it. g is nil if only removed nodes report the group.
func (g *Group) lagOf(member uint64, replica *admin.GroupBrief) uint64 {
	if g == nil || replica.Term == 0 || !slices.Contains(g.Members, member) {
		return 0
	}
	return g.Commit - min(replica.Applied, g.Commit)
}

// groupsOf merges the members' group summaries.
func groupsOf(responses []Response) map[uint64]*Group {
	groups := make(map[uint64]*Group)
	each := func(visit func(member uint64, g *admin.GroupBrief, all *Group)) {
		for i := range responses {
			s := responses[i].Status
			if s == nil || s.Recent == nil || responses[i].IsRemoved() {
				continue
			}
			for j := range s.Recent.Groups {
				g := &s.Recent.Groups[j]
				if groups[g.Group] == nil {
					groups[g.Group] = &Group{Group: g.Group, Members: []uint64{}}
				}
				// A node also reports the groups that it has left, and those that it is waiting to join.
				isWaiting := s.State == admin.StateWaiting && !s.NewDisk
				if _, isUnjoined := slices.BinarySearch(s.Unjoined, g.Group); !isUnjoined && !isWaiting {
					visit(s.Self.ID, g, groups[g.Group])
				}
			}
		}
	}
	each(func(member uint64, g *admin.GroupBrief, all *Group) {
		all.Commit = max(all.Commit, g.Commit)
		all.Members = append(all.Members, member)
		if g.Role == "leader" && g.Term >= all.Term {
			all.Leader = member
		}
		all.Term = max(all.Term, g.Term)
	})
	each(func(member uint64, g *admin.GroupBrief, all *Group) {
		lag := all.lagOf(member, g)
		all.Lag = max(all.Lag, lag)
		switch {
		case all.Problem != "":
		case g.Problem != "":
			all.Problem = fmt.Sprintf("member %d: %s", member, strings.TrimPrefix(g.Problem, fmt.Sprintf("group %d: ", g.Group)))
		case lag >= lagThreshold:
			all.Problem = fmt.Sprintf("member %d is %d entries behind", member, lag)
		}
	})
	for _, g := range groups {
		if g.Leader == 0 && g.Problem == "" {
			g.Problem = "no leader"
		}
	}
	return groups
}

// filterGroups returns the first groups whose ID starts with prefix, unhealthy ones first.
func filterGroups(groups map[uint64]*Group, prefix string) Groups {
	list := Groups{All: len(groups), Shown: []Group{}}
	for id, g := range groups {
		if g.Problem != "" {
			list.Unhealthy++
		}
		if strings.HasPrefix(strconv.FormatUint(id, 10), prefix) {
			list.Shown = append(list.Shown, *g)
		}
	}
	slices.SortFunc(list.Shown, func(a, b Group) int {
		if (a.Problem == "") != (b.Problem == "") {
			return cmp.Compare(b.Problem, a.Problem) // reversed, so that an empty Problem sorts last
		}
		return cmp.Compare(a.Group, b.Group)
	})
	list.Found = len(list.Shown)
	list.Shown = list.Shown[:min(list.Found, groupsShown)]
	return list
}

// changesOf returns a node's active membership changes and outgoing snapshot transfers.
func changesOf(s *admin.Status) (changes []Activity) {
	if s.Recent == nil {
		return nil
	}
	for _, c := range s.Recent.Changes {
		changes = append(changes, Activity{Node: s.Self.ID, Group: c.Group, Text: Progress(&c.Progress), Started: c.Started})
	}
	for _, g := range s.Recent.Groups {
		for _, t := range g.Transfers {
			if t.Sending { // the receiver reports the same transfer
				changes = append(changes, Activity{Node: s.Self.ID, Group: g.Group, Text: Transfer(s.Self.ID, &t),
					Part: float64(t.Done) / float64(max(t.Bytes, 1))})
			}
		}
	}
	return changes
}

// eventsOf returns the newest events. Identical events from several members are merged, unless
// that would change the order of a member's events.
func eventsOf(responses []Response) []Event {
	var all []admin.RecentEvent
	for i := range responses {
		if s := responses[i].Status; s != nil && s.Recent != nil {
			all = append(all, s.Recent.Events...)
		}
	}
	slices.SortStableFunc(all, func(a, b admin.RecentEvent) int { return b.Time.Compare(a.Time) })

	events := []Event{}
	next := make(map[uint64]int) // by member: the first position that its older events may take
	for i := range all {
		e := &all[i]
		text := EventText(&e.Event)
		if e.Kind == "leader_changed" && e.Peer == 0 {
			text = "no leader until the next election" // a planned transfer causes the same event as a failure
		}

		start := next[e.Node]
		same := slices.IndexFunc(events[start:], func(k Event) bool {
			return k.Text == text && k.Group == e.Group && k.Time.Sub(e.Time) < eventMergeWindow
		})
		if same >= 0 {
			k := &events[start+same]
			k.Nodes, k.More = append(k.Nodes, e.Node), max(k.More, e.More)
			slices.Sort(k.Nodes)
			next[e.Node] = start + same + 1
			continue
		}

		if len(events) == eventsShown {
			break
		}
		events = append(events, Event{Time: e.Time, Nodes: []uint64{e.Node}, Group: e.Group, More: e.More, Kind: e.Kind,
			Text: text, Bad: isBad(&e.Event)})
		next[e.Node] = len(events)
	}
	return events
}

// isBad reports whether an event indicates a problem.
func isBad(e *admin.Event) bool {
	switch e.Kind {
	case "snapshot_failed", "damage_found", "log_renewed", "group_fenced", "disk_full", "disk_hung", "slow_stage",
		"group_failed", "replicas_differ", "peer_lost", "peer_refused":
		return true
	}
	return false
}
