package overview

import (
	"fmt"
	"net"
	"path"
	"slices"
	"strings"

	"github.com/connectraft/connect/internal/engine/identity/replicaid"
	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/system/errcode"
)

// Situations in which members have lost their logs.
const (
	LogsLost       Situation = "logs-lost"
	LogsCorrupted  Situation = "logs-corrupted"
	NewDisk        Situation = "new-disk"
	NewDiskWaiting Situation = "new-disk-waits"
)

// hasLostLog reports whether a node has lost a group's log and cannot vote yet.
func (r *Response) hasLostLog(group uint64) bool {
	if g := r.Group(group); g != nil {
		return g.NewDisk
	}
	return r.Status != nil && r.Status.NewDisk
}

// newDiskOf describes the progress of a member that has lost its log. It returns "" for any other node. m may be nil.
func newDiskOf(a *Response, r *Row, m *admin.Membership) string {
	isLearner := m != nil && slices.Contains(m.NewDisks, r.ID)
	switch {
	case !r.member || r.Healthy:
		return ""
	case a.Status == nil && isLearner:
		return "new disk, unreachable"
	case a.Status == nil || !a.Status.NewDisk:
		return ""
	case !isLearner && r.lostLog && r.Leader == 0: // each group admits the disk separately
		return "new disk, not admitted to this group yet"
	}
	const text = "new disk, catching up"
	if done, all := snapshotProgress(a.Status); all > 0 {
		return text + ": " + formatFraction(done, all)
	}
	if n := a.Status.Summary.NotReady; n > 0 && a.Status.Summary.Groups > 1 {
		return fmt.Sprintf("%s: %d of %d groups remaining", text, n, a.Status.Summary.Groups)
	}
	if r.Lag > 0 {
		return fmt.Sprintf("%s: %d entries remaining", text, r.Lag)
	}
	return text
}

// snapshotProgress sums the incoming snapshot transfers in a status.
func snapshotProgress(s *admin.Status) (done, all int64) {
	byGroup := map[uint64][]admin.SnapshotTransfer{}
	for i := range s.Groups {
		byGroup[s.Groups[i].Group] = s.Groups[i].Transfers
	}
	if s.Recent != nil {
		for _, g := range s.Recent.Groups {
			byGroup[g.Group] = g.Transfers
		}
	}
	for _, transfers := range byGroup {
		for _, t := range transfers {
			if !t.Sending {
				done, all = done+t.Done, all+t.Bytes
			}
		}
	}
	return done, all
}

// formatFraction returns a text such as "340 of 1024 MiB", in the largest unit in which the total has at least two digits.
func formatFraction(done, all int64) string {
	units := []string{"B", "KiB", "MiB", "GiB"}
	for len(units) > 1 && all >= 10<<10 {
		done, all, units = done>>10, all>>10, units[1:]
	}
	return fmt.Sprintf("%d of %d %s", done, all, units[0])
}

// needsRepair reports whether a group is waiting for a peer to supply log entries or a snapshot, with no transfer in progress.
func needsRepair(g *admin.Group) bool {
	isCorrupted := g.NotReadyCode == errcode.LogCorrupted || g.NotReadyCode == errcode.SnapshotsLost
	return isCorrupted && len(g.Transfers) == 0
}

// unqueriedPeers counts the peers of the responding nodes for which there is no row.
func unqueriedPeers(rows []Row) int {
	unqueried := map[uint64]bool{}
	for _, r := range rows {
		for _, p := range r.status.Peers {
			unqueried[p.ID] = true
		}
	}
	for _, r := range rows {
		delete(unqueried, r.ID)
	}
	return len(unqueried)
}

// lostLogsAdvice applies if the voters with intact logs do not form a quorum; it overrides all other advice. Without a
// membership, all rows count as voters, and unqueried peers as intact voters. Every queried member must have responded, because
// an unreachable one may be serving under a newer membership.
func lostLogsAdvice(rows []Row, m *admin.Membership, adminArg string) []Advice {
	var lost, corrupted []uint64
	voters := 0
	if m == nil {
		voters = unqueriedPeers(rows)
	}
	for _, r := range rows {
		if r.Leader != 0 || r.Role == RoleUnreachable {
			return nil
		}
		votes := r.ID != 0 && r.Role != admin.StateWaiting
		if m != nil {
			_, votes = m.Find(r.ID)
		}
		if votes {
			voters++
		}
		if votes && r.lostLog {
			lost = append(lost, r.ID)
		} else if votes && r.needsRepair {
			corrupted = append(corrupted, r.ID)
		}
	}
	unavailable := slices.Sorted(slices.Values(slices.Concat(lost, corrupted)))
	if len(unavailable) == 0 || voters-len(unavailable) > voters/2 {
		return nil
	}
	if voters-len(lost) > voters/2 { // a repair could still restore the quorum
		return []Advice{withRecoverCommand(rows, Advice{Situation: LogsCorrupted, Text: fmt.Sprintf("No quorum: %d of the %d voters have corrupted or lost data (%s), "+
			"and no peer has supplied the data missing on %s. If a peer has the data, the repair starts within seconds. "+
			"Otherwise waiting does not help: stop all nodes, keep a copy of their data directories, and recover from them or restore a backup. "+
			"See \"A lost majority\" in docs/incidents.md.", len(unavailable), voters, IDs(unavailable), membersText(corrupted))})}
	}
	if slices.ContainsFunc(rows, func(r Row) bool { return r.code == errcode.SegmentsRenamed }) {
		return []Advice{{Situation: LogsLost, Text: fmt.Sprintf("No quorum: %d of the %d voters have lost all or part of their log (%s), "+
			"and another program seems to have renamed or compressed the log files. Do not recover yet. Stop these nodes, "+
			"copy their data directories, decompress the segment files and restore their original names, and start the nodes: "+
			"see \"Files changed under a node\" in docs/incidents.md. "+
			"To wait until all members are ready:", len(lost), voters, IDs(lost)), Command: waitCommand + adminArg}}
	}
	return []Advice{withRecoverCommand(rows, Advice{Situation: LogsLost, Text: fmt.Sprintf("No quorum, and waiting does not help: "+
		"%d of the %d voters have lost all or part of their log (%s). If a disk is just unmounted, mount it and restart the node. "+
		"Otherwise stop all nodes, keep a copy of their data directories, and recover from them or restore a backup: "+
		"see \"A lost majority\" in docs/incidents.md.", len(lost), voters, IDs(lost))})}
}

// withRecoverCommand adds the command that recovers from the nodes' data directories. Unless all are known and on one machine, no
// command would run as printed, so it only extends the text.
func withRecoverCommand(rows []Row, a Advice) Advice {
	var args []string
	hosts := map[string]bool{}
	for _, r := range rows {
		host, _, _ := net.SplitHostPort(r.Admin) // invalid addresses count as one host
		dir := r.status.Disk.Directory
		if hosts[host] = true; len(hosts) > 1 || !path.IsAbs(dir) || slices.Contains(args, ShellQuote(dir)) {
			a.Text += " Those steps collect the directories on one machine, and run connect recover DIR... there."
			return a
		}
		args = append(args, ShellQuote(dir))
	}
	a.Command = "connect recover " + strings.Join(args, " ")
	return a
}

// hasMoved reports whether a node's peer address differs from the one registered in m.
func (r *Row) hasMoved(m *admin.Membership) bool {
	known, _ := m.Find(r.status.Self.ID)
	return known != nil && known.Peer != "" && known.Peer != r.status.Self.Peer
}

// hasDuplicate reports whether any member is connected to a node with the same ID but a different data directory.
func hasDuplicate(self admin.Member, responses []Response) bool {
	isDuplicate := func(p admin.Peer) bool {
		return p.ID == self.ID && p.Connected && p.Incarnation != 0 && p.Incarnation != self.Incarnation
	}
	return self.Incarnation != 0 && slices.ContainsFunc(responses, func(other Response) bool {
		return other.Status != nil && slices.ContainsFunc(other.Status.Peers, isDuplicate)
	})
}

// newDiskAdvice returns the advice for a node that has lost its log.
func (r *Row) newDiskAdvice(adminArg string) *Advice {
	switch {
	case r.ID > replicaid.RandomMemberMax:
		return r.newIDAdvice("has lost its log, and its ID is too large for automatic rejoin", adminArg)
	case r.hasDuplicate:
		return &Advice{Situation: NewDisk, Text: fmt.Sprintf("Node %d has a new log, but the members are still connected to another node "+
			"with the same ID. If this persists and a second process runs with that ID, the one with the new log is a duplicate: "+
			"stop the duplicate, and keep its directory.", r.ID), Command: waitCommand + adminArg, waitOnly: true}
	case r.Role == admin.StateWaiting && r.moved:
		return &Advice{Situation: NewDiskWaiting, Text: fmt.Sprintf("Node %d has lost its log and is not at the registered address of "+
			"member %d. If it belongs to another cluster, correct its cluster file. If the member has moved and its previous disk is "+
			"lost, replace the member with this node.", r.ID, r.ID), Command: r.replaceCommand(adminArg)}
	case r.Role == admin.StateWaiting: // no member dials it
		return &Advice{Situation: NewDisk, Text: fmt.Sprintf("Node %d has lost its log, and no member has connected to it yet. "+
			"If this persists while the cluster has a leader, check the addresses in the node's cluster file.", r.ID),
			Command: waitCommand + adminArg, waitOnly: true}
	case r.status.Manual && r.admitted && r.Lag > 0:
		return &Advice{Situation: NewDisk, Text: fmt.Sprintf("Member %d was added as a learner and is catching up. "+
			"The command below promotes it once it has caught up. If that command has "+
			"exited, run it again:", r.ID), Command: r.replaceCommand(adminArg),
			waitOnly: true}
	case r.status.Manual:
		return &Advice{Situation: NewDiskWaiting, Text: fmt.Sprintf("Member %d has lost its log, and replace_after is \"never\". "+
			"If its disk is just unmounted, mount it and restart the node. Only if its previous disk is permanently lost, "+
			"admit the new one:", r.ID), Command: r.replaceCommand(adminArg)}
	}
	return &Advice{Situation: NewDisk, Text: fmt.Sprintf("Member %d has lost its log and will rejoin automatically; its status shows the "+
		"progress. A group that has no quorum without it needs its previous disk: if that is just unmounted, mount it and restart "+
		"the node. To wait until all members are ready:", r.ID), Command: waitCommand + adminArg, waitOnly: true}
}

// admitAdvice suggests admitting a new disk without waiting for replace_after. It returns nil unless the node is awaiting
// admission. The group must have a serving leader.
func (r *Row) admitAdvice(adminArg string) []Advice {
	if !r.lostLog || !r.newDir || r.Role != admin.StateRefused || r.hasDuplicate || r.moved || r.status.Manual {
		return nil
	}
	return []Advice{{Situation: NewDisk, Member: r.ID, Text: fmt.Sprintf("If the previous disk of member %d is just unmounted, "+
		"mount it and restart the node. If it is permanently lost, you need not wait for replace_after. To admit the new disk immediately:", r.ID),
		Command: r.replaceCommand(adminArg), waitOnly: true}}
}

// hasNewDirectory reports whether a node's data directory differs from the one registered in m.
func (r *Row) hasNewDirectory(m *admin.Membership) bool {
	known, _ := m.Find(r.status.Self.ID)
	return known != nil && known.Incarnation != r.status.Self.Incarnation
}
