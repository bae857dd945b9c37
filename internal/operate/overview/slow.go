package overview

import (
	"fmt"
	"slices"
	"time"

	"github.com/connectraft/connect/internal/operate/admin"
)

// MemberSlow means that a member's fsync latency, CPU scheduling delay or network delay is much higher than the majority's.
const MemberSlow Situation = "member-slow"

// IgnoreDegraded returns a copy of rows in which slowness, failing snapshots and blocked index builds do not make a member unhealthy.
// Waiting does not resolve them, and they must not stop the rolling restart that deploys a fix.
func IgnoreDegraded(rows []Row) []Row {
	rows = slices.Clone(rows)
	for i := range rows {
		rows[i].Healthy = rows[i].Healthy || rows[i].onlyDegraded
	}
	return rows
}

func slowText(s *admin.Slow) string {
	rounded := func(seconds float64) time.Duration {
		return time.Duration(seconds * float64(time.Second)).Round(100 * time.Microsecond)
	}
	own, others := rounded(s.Seconds), rounded(s.OthersSeconds)
	switch s.Cause {
	case "disk":
		return fmt.Sprintf("WAL fsync takes %v, compared with %v on other members", own, others)
	case "network":
		return fmt.Sprintf("round trips to its peers take %v longer than before", own)
	}
	return fmt.Sprintf("CPU scheduling delay is %v, compared with %v on other members", own, others)
}

// slowMemberAdvice skips members that have another problem, which is more urgent and may be the cause.
func slowMemberAdvice(rows []Row, adminArg string) (list []Advice) {
	for _, r := range rows {
		if r.Slow == nil || !r.member || !r.Healthy && !r.onlyDegraded {
			continue
		}
		a := Advice{Situation: MemberSlow, Member: r.ID, Text: fmt.Sprintf("Member %d is slow: %s. ", r.ID, slowText(r.Slow))}
		switch r.Slow.Cause {
		case "disk":
			a.Text += "Check its disk and any other processes that write to that disk. "
		case "network":
			a.Text += "Check its network, or restart it to accept the new round trips. "
		default:
			a.Text += "Check its CPU quota and the other processes on its machine. "
		}
		switch {
		case !r.Slow.Leads:
			a.Text += "This delays its own clients, but does not delay commits while the other members are healthy."
		case r.Slow.Stays:
			a.Text += "It remains leader because other members were recently slow or have a full disk. If every leader becomes slow, " +
				"the machines are undersized for the load. Otherwise drain the member:"
		default:
			a.Text += "It is still a leader, and will try to transfer leadership within a minute. To transfer now:"
		}
		if r.Slow.Leads {
			a.Command = fmt.Sprintf("connect drain %d%s", r.ID, adminArg)
		}
		list = append(list, a)
	}
	return list
}
