package replica_test

import (
	"errors"
	"fmt"
	"slices"
	"strconv"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/connectraft/connect/internal/raft/replica"
)

// checks are what a trial knows of the whole group, and holds its members to.
type checks struct {
	leaders map[uint64]uint64  // by term
	entries map[uint64]chosen  // by index: committed
	members map[uint64]string  // by index: what a change has led to
	newest  replica.Membership // the configuration after the last change that is applied anywhere
	before  *pb.ConfState      // the one that this change has ended
	joined  map[uint64]bool    // machines that are or were members
	asked   map[replica.ConfProposal]int64

	commands int
	applied  map[string]uint64 // by command: its index
	lost     map[string]error  // by command: ended as surely not applied
	answered []answer          // in the order of time
	// unseenLoss is set when a disk has lost synced entries and its member does not know it. The group may break its
	// promises to clients then. What remains is that no member acknowledges what its leader does not have.
	unseenLoss bool
}

// chosen is an entry that is committed. Its text is not known before it is applied anywhere.
type chosen struct {
	term uint64
	text string
}

// answer says that a client knew at a time that an index was applied.
type answer struct {
	at    int64
	index uint64
}

func newChecks() checks {
	return checks{leaders: map[uint64]uint64{}, entries: map[uint64]chosen{}, members: map[uint64]string{},
		joined: map[uint64]bool{}, asked: map[replica.ConfProposal]int64{}, applied: map[string]uint64{},
		lost: map[string]error{}}
}

// broken ends the trial for a promise that a group keeps while its disks are honest.
func (c *checks) broken(h *host, format string, args ...any) {
	if !c.unseenLoss {
		h.violated(format, args...)
	}
}

// leader checks that a term has one leader.
func (c *checks) leader(h *host) {
	s := h.core.Status()
	if s.Role != raft.StateLeader {
		return
	}
	if before := c.leaders[s.Term]; before == 0 {
		c.leaders[s.Term] = h.id
		h.count("leaders")
		h.say("node %d leads term %d", h.id, s.Term)
	} else if before != h.id {
		h.violated("nodes %d and %d both lead term %d", before, h.id, s.Term)
	}
}

// leaves checks a message when it leaves: what it promises must be on the disk.
func (c *checks) leaves(h *host, m *pb.Message) {
	d := &h.disk
	durable := func(vote uint64) bool { return d.term > m.GetTerm() || d.term == m.GetTerm() && d.vote == vote }
	switch {
	case m.GetType() == pb.MsgVoteResp && !m.GetReject() && !durable(m.GetTo()),
		m.GetType() == pb.MsgVote && !durable(h.id):
		h.violated("%v of node %d in term %d leaves before its vote is durable: the disk has term %d, vote %d",
			m.GetType(), h.id, m.GetTerm(), d.term, d.vote)
	case m.GetType() == pb.MsgAppResp && !m.GetReject() && m.GetTerm() >= d.term:
		c.acknowledges(h, m)
	case m.GetType() == pb.MsgPreVote && m.GetRejectHint() != 0:
		c.committed(h, m.GetCommit(), chosen{term: m.GetRejectHint()})
	case m.GetType() == pb.MsgPreVoteResp && m.GetLogTerm() != 0:
		h.count("refusals that name an entry")
		c.committed(h, m.GetCommit(), chosen{term: m.GetLogTerm()})
	}
}

// acknowledges checks that the log has what a member acknowledges, and that it is what the leader has there.
func (c *checks) acknowledges(h *host, m *pb.Message) {
	index := m.GetIndex()
	if h.disk.last() < index {
		h.violated("node %d acknowledges entry %d, its disk has entries up to %d", h.id, index, h.disk.last())
	}
	leader := h.hosts[m.GetTo()-1]
	if index == 0 || leader.core == nil || leader.core.Status().Role != raft.StateLeader ||
		leader.core.Status().Term != m.GetTerm() {
		return
	}
	own, err := h.disk.log.Term(index)
	if theirs, known := leader.termOf(index); err == nil && known && own != theirs {
		h.violated("node %d acknowledges entry %d of term %d, which is of term %d at the leader, node %d", h.id, index,
			own, theirs, leader.id)
	}
}

// termOf returns the term of an entry in the log of a member as its core sees it, 0 when there is none. It is not
// known of what is compacted.
func (h *host) termOf(index uint64) (term uint64, known bool) {
	for _, rd := range slices.Backward(h.unwritten) {
		if a := rd.Append; a != nil && len(a.Entries) > 0 && index >= a.Entries[0].GetIndex() {
			if i := index - a.Entries[0].GetIndex(); i < uint64(len(a.Entries)) {
				return a.Entries[i].GetTerm(), true
			}
			return 0, true
		}
	}
	term, err := h.disk.log.Term(index)
	return term, !errors.Is(err, raft.ErrCompacted)
}

// stepped looks at what a member made of a message. One that finds out that a disk has lost something stops.
func (c *checks) stepped(h *host, m *pb.Message, err error) {
	fault := h.core.Status().Fault
	switch {
	case fault != nil && c.unseenLoss:
		h.count("members that stopped")
		h.say("node %d stops: %v", h.id, fault)
		h.off = true
		h.loseMemory()
	case fault != nil:
		h.violated("node %d stops at %s: %v", h.id, describe(m), fault)
	case err != nil && !errors.Is(err, replica.ErrRejected):
		h.violated("node %d: %v", h.id, err)
	}
}

// committed checks that an index never has two committed entries.
func (c *checks) committed(h *host, index uint64, e chosen) {
	before, known := c.entries[index]
	if known && (before.term != e.term || before.text != "" && e.text != "" && before.text != e.text) {
		c.broken(h, "node %d takes entry %d of term %d %s for committed, elsewhere that is one of term %d %s", h.id, index,
			e.term, e.text, before.term, before.text)
	}
	if !known || before.text == "" {
		c.entries[index] = e
	}
}

// applies checks an entry that a member applies.
func (c *checks) applies(h *host, e *pb.Entry) {
	index := e.GetIndex()
	if index != h.state.index+1 {
		h.violated("node %d applies entry %d after %d", h.id, index, h.state.index)
	}
	isNew := c.entries[index].text == ""
	c.committed(h, index, chosen{e.GetTerm(), fmt.Sprintf("%v %x", e.GetType(), e.GetData())})
	if !isNew || e.GetType() != pb.EntryNormal || len(e.GetData()) == 0 {
		return
	}
	for _, data := range c.commandsIn(h, e) {
		if why := c.lost[data]; why != nil {
			c.broken(h, "command %s is applied at %d, and had ended as surely not applied: %v", data, index, why)
		}
		if at := c.applied[data]; at != 0 {
			c.broken(h, "command %s is applied at %d and %d", data, at, index)
		}
		c.applied[data] = index
	}
}

func (c *checks) commandsIn(h *host, e *pb.Entry) (commands []string) {
	entry, err := replica.Unpack(e.GetData())
	if err != nil {
		h.violated("entry %d: %v", e.GetIndex(), err)
	}
	for range entry.Commands {
		command, err := entry.Next()
		if err != nil {
			h.violated("entry %d: %v", e.GetIndex(), err)
		}
		commands = append(commands, string(command.Data))
	}
	return commands
}

// answersCommands checks that a member answers the commands of an entry to those that have sent them.
func (c *checks) answersCommands(h *host, b *replica.Batch, e *pb.Entry) {
	for i, data := range c.commandsIn(h, e) {
		if own := b.Proposals[i].(*command).data; own != data {
			h.violated("node %d answers command %s with entry %d, which has %s there", h.id, own, e.GetIndex(), data)
		}
	}
	c.answer(h, e.GetIndex())
}

// answer notes that a client knows of an index.
func (c *checks) answer(h *host, index uint64) {
	if index > c.answeredBy(h.trial.now) {
		c.answered = append(c.answered, answer{h.trial.now, index})
	}
}

// answeredBy returns the newest index of which a client knew at a time.
func (c *checks) answeredBy(at int64) uint64 {
	for _, a := range slices.Backward(c.answered) {
		if a.at <= at {
			return a.index
		}
	}
	return 0
}

// answers checks reads that the state machine answers now.
func (c *checks) answers(h *host, round replica.ReadRound) {
	for _, r := range round.Reads {
		r := r.(*clientRead)
		if round.Index < r.floor {
			c.broken(h, "node %d answers a read (%+v) at index %d, a client knew of %d before", h.id, r.freshness,
				round.Index, r.floor)
		}
		if r.freshness.MaxAge == 0 {
			c.answer(h, h.state.index)
		}
	}
}

// ended notes commands that have ended without being applied.
func (c *checks) ended(h *host, rd replica.Ready) {
	for _, l := range rd.FailedCommands {
		for _, p := range l.Proposals {
			data := p.(*command).data
			if l.Unknown {
				continue
			}
			if at := c.applied[data]; at != 0 {
				c.broken(h, "command %s ends as surely not applied (%v), and is applied at %d", data, l.Err, at)
			}
			c.lost[data] = l.Err
		}
	}
}

func (c *checks) newCommand() *command {
	c.commands++
	return &command{data: strconv.Itoa(c.commands), local: true}
}

// membersChange checks a change of the members that a member applies.
func (c *checks) membersChange(h *host, m replica.Membership) {
	text := describeMembers(m.ConfState)
	if before, known := c.members[m.Index]; known && before != text {
		c.broken(h, "node %d has the members %s from index %d on, others have %s", h.id, text, m.Index, before)
	}
	if c.members[m.Index] == "" {
		h.count("changes that are applied")
		h.say("members from %d on: %s", m.Index, text)
	}
	c.members[m.Index] = text
	if m.Index > c.newest.Index {
		c.before, c.newest = c.newest.ConfState, m
	}
	for _, id := range memberIDs(m.ConfState) {
		c.joined[id] = true
	}
	if h.disk.commit < m.Index {
		h.violated("node %d applies the change of the members at %d, and would not know after a power cut that it is "+
			"committed: its disk has the commit index %d", h.id, m.Index, h.disk.commit)
	}
	if m.Change != nil {
		c.canElect(h, m)
	}
}

// canElect checks that a change does not leave the group to members that have been empty all the time since it was
// asked for: they cannot elect a leader.
func (c *checks) canElect(h *host, m replica.Membership) {
	var empty []uint64
	for _, id := range m.ConfState.GetVoters() {
		if other := h.hosts[id-1]; other.core != nil && other.core.Status().Empty && other.began <= c.asked[m.Change] {
			empty = append(empty, id)
		}
	}
	if 2*len(empty) >= len(m.ConfState.GetVoters()) {
		c.broken(h, "the change of the members at %d leaves the voters %v, of which these cannot vote: %v", m.Index,
			m.ConfState.GetVoters(), empty)
	}
}
