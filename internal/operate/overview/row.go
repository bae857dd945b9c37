package overview

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/raft/clusterid"
	"github.com/connectraft/connect/internal/raft/generation"
)

// Row is the status of one member, and of one group on it.
type Row struct {
	ID    uint64 `json:"id"` // 0 if the member does not answer and no other member names it
	Admin string `json:"admin"`
	// Role in the group; where the group does not run, the state of the node: waiting, refused,
	// removed, or unreachable.
	Role          string `json:"role"`
	Term          uint64 `json:"term"`
	Leader        uint64 `json:"leader"`
	Commit        uint64 `json:"commit"`
	Applied       uint64 `json:"applied"`
	Lag           uint64 `json:"lag"` // committed anywhere, and not applied here
	LogBytes      int64  `json:"log_bytes"`
	SnapshotIndex uint64 `json:"snapshot_index"`
	SnapshotBytes int64  `json:"snapshot_bytes"`
	// As in admin.Group.
	StateBytes   int64   `json:"state_bytes,omitempty"`
	SnapshotAge  float64 `json:"snapshot_age_seconds"`
	SnapshotTook float64 `json:"snapshot_took_seconds"`
	Standstill   float64 `json:"standstill_seconds"`
	// Healthy says that the member serves this group and every other; Error is why it does not.
	Healthy   bool                     `json:"healthy"`
	Transfers []admin.SnapshotTransfer `json:"transfers,omitempty"` // of snapshots, to this member and from it
	Error     string                   `json:"error,omitempty"`
	Groups    admin.Summary            `json:"groups"`
	// Generation of the cluster that the member's data belongs to: "" until it is restored or recovered.
	Generation string `json:"generation,omitempty"`
	// UUID is that of the member's cluster, or "" if it is in none.
	UUID string `json:"uuid,omitempty"`
	// NewDisk describes the progress of a member that has lost its log, such as "new disk, catching up: 340 of 1024
	// MiB".
	NewDisk string `json:"new_disk,omitempty"`
	// Stop says why this group has stopped on the member, or else another group, and what helps.
	Stop *Stop `json:"stop,omitempty"`
	// Differs says how the member's replica differs from others. Odd says that a majority agrees, and this member is not in it.
	Differs string `json:"differs,omitempty"`
	Odd     bool   `json:"odd,omitempty"`
	// Slow is set while the member is much slower than a majority. It is not healthy then if it leads.
	Slow *admin.Slow `json:"slow,omitempty"`
	// ServiceVersion is as in admin.Group, and Service as in admin.Status.
	ServiceVersion int            `json:"service_version,omitempty"`
	Service        *admin.Service `json:"service,omitempty"`
	// Effects describes the outboxes of the group.
	Effects []admin.Effect `json:"effects,omitempty"`

	differsIn   uint64 // the group that Differs is about
	inRollout   bool   // the diverged members of that group run different binaries
	onlyDiffers bool   // the member would be healthy otherwise
	onlySlow    bool   // likewise

	member bool // counts for the health of the cluster
	serves bool // leads the group, whatever is wrong with others
	full   bool // refuses commands for lack of space
	// memory is the member's memory status.
	memory admin.Memory
	// logFull: cannot even store a vote.
	logFull bool
	// files says what other programs have done to its data directory.
	files admin.Files
	// cause says why there is no status, if Role is RoleUnreachable.
	cause    cause
	timedOut bool // with ErrNoAnswer
	// peerConnected says that another member has a connection to this one's peer address.
	peerConnected bool
	// elsewhere says where the others expect a member that has no leader.
	elsewhere elsewhere
	// hasConflict: the node may be in the wrong one of two clusters with the same id.
	hasConflict bool
	lostLog     bool // has lost its log of the group, and does not vote yet
	// needsRepair: cannot start the group until a peer supplies what is corrupted or missing on its disk.
	needsRepair bool
	// needsReplace: has lost its log, and only an operator gets it admitted.
	needsReplace bool
	admitted     bool   // has lost its log, and a leader sends it the data
	moved        bool   // the node listens for peers at another address than the membership has
	missesLeader bool   // has data and knows no leader, while another member leads
	isEmpty      bool   // has no entry of the first group
	newDir       bool   // the membership has this member with another data directory
	hasTwin      bool   // a member is connected to another node with this id
	dir          string // the data directory, as the node names it

	incarnation uint64    // 0 without a status
	created     time.Time // as in admin.Status
	lastIndex   uint64

	otherCA          uint64 // see peerOfOtherCA
	certificateLacks string // as in admin.Status
	usersRejected    bool   // likewise
	portFull         *admin.PortFull

	// placement is shared by all rows. It is set only for group 1 of a sharded cluster.
	placement *Placement
}

// cause is the reason why a member has given no status.
type cause uint8

const (
	causeSilent       cause = iota // nothing answers, or another member of this cluster does
	causeDenied                    // the node denies access to its status
	causeOtherCluster              // a node of another cluster answers at the address
	causeTLS                       // the TLS handshake fails
	causeStarting                  // the node is still reading its data
	causeNotAsked                  // see ErrNotAsked
)

// ErrNotAsked stands for the answer of a member whose address the asking node does not trust.
var ErrNotAsked = errors.New("not yet in this node's membership; query another node")

func causeOf(a *Answer) cause {
	if e, ok := errors.AsType[*admin.Error](a.Err); ok && (e.Kind == admin.KindDenied || e.Kind == admin.KindForbidden) {
		return causeDenied
	}
	if e, ok := errors.AsType[*StrangerError](a.Err); ok && e.ID == 0 {
		return causeOtherCluster
	}
	if _, ok := errors.AsType[*TLSError](a.Err); ok {
		return causeTLS
	}
	if errors.Is(a.Err, ErrNotAsked) {
		return causeNotAsked
	}
	if a.isStarting() {
		return causeStarting
	}
	return causeSilent
}

// The roles of members on which the group does not run. The others are states of the node, or those of admin.Group.
const (
	RoleUnreachable = "unreachable"
	RoleNone        = "-" // the node serves other groups
)

// FullDisk is what is wrong with a member whose log has no room.
const FullDisk = "the disk is full: cannot append to the log"

// Rows makes a row for each member, by id.
func Rows(answers []Answer, group uint64) []Row {
	membership := Newest(answers, group)
	commits := map[string]uint64{} // by history, because indexes of different ones are unrelated
	for i := range answers {
		if g := answers[i].Group(group); g != nil {
			of := answers[i].Status.History()
			commits[of] = max(commits[of], g.Commit)
		}
	}
	var rows []Row
	for i := range answers {
		r := rowOf(&answers[i], group, commits)
		r.member = membership == nil || r.hasConflict || isMember(membership, r.ID)
		if !r.member && r.Role == RoleNone && answers[i].Status.Sharding != nil {
			continue // the shard is placed on other nodes
		}
		r.lostLog = answers[i].hasLostLog(group)
		r.admitted = membership != nil && slices.Contains(membership.NewDisks, r.ID) && (r.Leader != 0 || len(r.Transfers) > 0)
		r.moved, r.hasTwin = hasMoved(&answers[i], membership), hasTwin(&answers[i], answers)
		r.elsewhere = expectedElsewhere(&answers[i], answers, group)
		r.peerConnected = isPeerConnected(r.ID, answers)
		r.newDir = hasNewDirectory(&answers[i], membership)
		if led := asLeaderHas(answers, group); led != nil && r.hasData() && r.Leader == 0 {
			// The newest membership may be this member's own, from another restore of the same backup.
			r.missesLeader, r.newDir = true, hasNewDirectory(&answers[i], &led.Membership)
		}
		r.NewDisk = newDiskOf(&answers[i], &r, membership)
		r.Stop = stopOf(&answers[i], &r, group)
		if g := answers[i].Group(group); r.Stop != nil && r.Role == "leader" && g.NotReady == "" && !r.full {
			r.serves = true // another group has stopped
		}
		if r.member || answers[i].Status != nil || r.ID == 0 {
			rows = append(rows, r)
		}
	}
	if membership != nil {
		rows = append(rows, displaced(membership, rows)...)
	}
	markShards(rows, PlacementOf(answers))
	addHelp(rows, membership)
	markDifferences(rows, answers, group, membership)
	markSlow(rows)
	markSplitBrain(rows)
	slices.SortStableFunc(rows, func(a, b Row) int { return cmp.Compare(a.ID-1, b.ID-1) })
	markConflicts(rows, answers)
	return rows
}

// asLeaderHas returns the group on a member that says that it leads; nil if none does.
func asLeaderHas(answers []Answer, group uint64) *admin.Group {
	for i := range answers {
		if g := answers[i].Group(group); g != nil && g.Role == "leader" {
			return g
		}
	}
	return nil
}

var errDisplaced = errors.New("a different node is listening at this address")

// displaced are the members without a row, because another node answers at their address.
func displaced(membership *admin.Membership, rows []Row) (missing []Row) {
	for _, m := range slices.Concat(membership.Voters, membership.Learners) {
		if !slices.ContainsFunc(rows, func(r Row) bool { return r.ID == m.ID }) {
			missing = append(missing, Row{ID: m.ID, Admin: admin.Dialable(m.Admin, m.Peer), member: true,
				Role: RoleUnreachable, Error: errDisplaced.Error()})
		}
	}
	return missing
}

func rowOf(a *Answer, group uint64, commits map[string]uint64) Row {
	r := Row{ID: a.Member.ID, Admin: a.Member.Admin}
	if a.Err != nil {
		r.Role, r.Error, r.cause = RoleUnreachable, a.Err.Error(), causeOf(a)
		r.timedOut = errors.Is(a.Err, ErrNoAnswer)
		return r
	}
	s := a.Status
	r.incarnation, r.UUID, r.created = s.Self.Incarnation, s.UUID, s.Created
	r.Groups, r.Role, r.Error, r.Generation = s.Summary, s.State, s.NotReady, s.Generation
	r.hasConflict, r.needsReplace, r.dir = s.Conflict != "" || s.Namesake, s.Manual, s.Disk.Directory
	r.Slow, r.logFull = s.Slow, s.Log.Full
	r.otherCA, r.certificateLacks = peerOfOtherCA(s), s.CertificateLacks
	r.usersRejected, r.portFull = s.UsersRejected, s.ClientsRefused
	if g := a.Group(firstGroup); g != nil {
		r.isEmpty = g.LastIndex == 0
	}
	if g := a.Group(group); g != nil {
		r.Term, r.Leader, r.Commit, r.Applied = g.Term, g.Leader, g.Commit, g.Applied
		r.lastIndex, r.Lag = g.LastIndex, commits[s.History()]-min(g.Applied, commits[s.History()])
		if r.UUID == "" && r.hasData() { // releases up to 0.3 report none
			r.UUID = clusterid.Derive(s.Cluster, generation.ID(s.Generation)).UUID
		}
		r.LogBytes, r.SnapshotIndex, r.SnapshotBytes = g.LogBytes, g.SnapshotIndex, g.SnapshotBytes
		r.SnapshotAge, r.SnapshotTook, r.Standstill = g.SnapshotAge, g.SnapshotTook, g.Standstill
		r.Transfers, r.needsRepair = g.Transfers, needsRepair(g)
		r.Effects, r.StateBytes = g.Effects, g.StateBytes
		r.ServiceVersion, r.Service = g.ServiceVersion, a.Status.Service
		if s.State == admin.StateServing || s.State == admin.StateNotReady {
			r.Role = g.Role
		}
		r.Error = cmp.Or(g.Failed, g.NotReady, s.NotReady)
		if r.full = DiskProblem(s) != ""; r.Error == "" {
			r.Error = DiskProblem(s)
		}
		r.serves = r.Role == "leader" && r.Error == ""
	} else if s.State == admin.StateServing {
		r.Role, r.Error = RoleNone, fmt.Sprintf("group %d is not running on this node", group)
	}
	if n := s.Summary.NotReady; n > 0 && r.Error == "" && s.Sharding == nil { // shardVerdict covers leaderless shards
		r.Error = fmt.Sprintf("%d of %d groups are not ready on this node", n, s.Summary.Groups)
	}
	r.files, r.Error = s.Files, cmp.Or(r.Error, s.Files.SnapshotsDenied)
	r.memory = s.Memory
	if r.memory.Full {
		r.Error = cmp.Or(r.Error, memoryProblem)
	}
	r.Healthy = r.Error == "" && s.State == admin.StateServing
	return r
}

// Verdict returns nil when every member is healthy and a leader serves, else an error that says what is wrong.
func Verdict(rows []Row) error {
	var sick, all int
	serves, runs, lacks := false, false, false
	for _, r := range rows {
		serves, runs, lacks = serves || r.serves, runs || r.Term != 0, lacks || r.Role == RoleNone
		if r.member {
			all++
			if !r.Healthy {
				sick++
			}
		}
	}
	switch shardErr := shardVerdict(rows); {
	case len(rows) > 0 && !slices.ContainsFunc(rows, func(r Row) bool { return r.cause != causeDenied }):
		return errors.New("the members require authentication")
	case sides(rows) != nil:
		return errSplitBrain
	case shardErr != nil:
		return shardErr
	case serves && sick == 0:
		return nil
	case OnlyDiffer(rows):
		return differenceVerdict(rows)
	case serves:
		return fmt.Errorf("the cluster is available, but %d of %d members are not healthy", sick, all)
	}
	if stopped := stoppedMembers(rows); len(stopped) > 0 {
		return fmt.Errorf("the service has stopped on %d of %d members", len(stopped), all)
	}
	if slices.ContainsFunc(rows, func(r Row) bool { return r.full && r.Role == "leader" }) {
		return fmt.Errorf("the leader is rejecting some or all writes; %d of %d members are not healthy", sick, all)
	}
	if lacks && !runs {
		return errors.New("the group is not running on any reachable member; see connect group list")
	}
	if err := unknownVerdict(rows); err != nil {
		return err
	}
	return fmt.Errorf("no leader is serving; %d of %d members are not healthy", sick, all)
}
