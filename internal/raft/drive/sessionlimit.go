package drive

import (
	"bytes"
	"slices"

	"github.com/connectraft/connect/internal/raft/apply"
)

// Support says whether the programs of the other members know a system command.
type Support int32

const (
	Unsupported Support = iota // a member does not know it
	Unannounced                // all know it, except perhaps members that were down since this node has started
	Supported
)

// sessionCounts is what apply.State.Sessions has returned since the entry at index.
type sessionCounts struct {
	index       uint64
	all, active int
}

func (a *Applier) publishSessions() {
	all, active := a.state.Sessions()
	if c := a.sessionCounts(); c.all != all || c.active != active {
		a.sessions.Store(&sessionCounts{a.state.Index(), all, active})
	}
}

func (a *Applier) sessionCounts() sessionCounts {
	if c := a.sessions.Load(); c != nil {
		return *c
	}
	return sessionCounts{}
}

// sessionLimit lets a group have more than apply.SessionsKept sessions when it needs them. Earlier releases cannot apply
// apply.OpenExtraSession, so a leader proposes it only if an active session would be evicted, or if the table has grown already.
// Only the leader can tell, because thousands of sessions may be on their way from several nodes.
//
// Safety does not depend on the choice: all replicas apply the command that is in the log. Every release can load a table of any
// size, so the higher limit needs no new format for snapshots or on-disk states.
type sessionLimit struct {
	group    *Group
	proposed []uint64 // the index of each open that may not be applied yet, in order
	isLogged bool
}

// revise implements replica.Config.RewriteSystemCommand.
func (l *sessionLimit) revise(command []byte, index uint64) []byte {
	if !bytes.Equal(command, apply.OpenSession()) {
		return command
	}
	applied := l.group.Applier.Applied() // before the counts, which are published first
	counts := l.group.Applier.sessionCounts()
	from, _ := slices.BinarySearch(l.proposed, max(applied, counts.index)+1)
	l.proposed = l.proposed[from:]
	to, _ := slices.BinarySearch(l.proposed, index+1) // later ones were lost with an earlier term
	l.proposed = append(l.proposed[:to], index)

	support := Support(l.group.Node.ExtraSessions.Load())
	staysGrown := counts.all > apply.SessionsKept && support != Unsupported // all members announced support when it grew
	grows := counts.active+len(l.proposed) > apply.SessionsKept && support == Supported
	if !staysGrown && !grows {
		return command
	}
	if !l.isLogged {
		l.isLogged = true
		l.group.Logger.Info("group has more than 4,096 sessions; releases 0.1 and 0.2 can no longer read its log")
	}
	return apply.OpenExtraSession()
}
