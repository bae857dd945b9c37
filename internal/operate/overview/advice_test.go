package overview_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/system/errcode"
)

// three are the answers of a cluster of three members that serve; member 1 leads.
func three() []overview.Response {
	m := admin.Membership{Group: 1, Version: 1}
	for id := range uint64(3) {
		m.Voters = append(m.Voters, admin.Member{ID: id + 1, Admin: fmt.Sprintf("127.0.0.1:%d", 7201+id)})
	}
	answers := make([]overview.Response, 3)
	for i := range answers {
		role := "follower"
		if i == 0 {
			role = "leader"
		}
		answers[i] = overview.Response{Member: m.Voters[i], Status: &admin.Status{Self: m.Voters[i], State: admin.StateServing,
			Groups: []admin.Group{{Group: 1, Role: role, Leader: 1, Term: 2, Commit: 9, Applied: 9, Membership: m}}}}
	}
	return answers
}

var errSilent = errors.New("connection refused")

func silence(answers []overview.Response, ids ...int) {
	for _, id := range ids {
		answers[id-1].Status, answers[id-1].Err = nil, errSilent
	}
}

// start has members answer as they do while they read their data.
func start(answers []overview.Response, ids ...int) {
	for _, id := range ids {
		answers[id-1].Status = nil
		answers[id-1].Err = &admin.Error{Kind: admin.KindOverloaded, Message: "starting: group 1: restoring the snapshot"}
	}
}

func expire(answers []overview.Response, ids ...int) {
	for _, id := range ids {
		answers[id-1].Status = nil
		answers[id-1].Err = fmt.Errorf("dial tcp: %w", &overview.TLSError{Err: errcode.CertExpired.Errorf("the certificate expired")})
	}
}

func leaderless(answers []overview.Response) {
	for i := range answers {
		if s := answers[i].Status; s != nil {
			s.Groups[0].Leader, s.Groups[0].Role = 0, "candidate"
		}
	}
}

// restored has members answer with the data of a generation.
func restored(answers []overview.Response, generation string) {
	for i := range answers {
		answers[i].Status.Generation = generation
	}
}

// stray makes members answer as if no other member had data of their generation.
func stray(answers []overview.Response) {
	leaderless(answers)
	for i := range answers {
		answers[i].Status.State, answers[i].Status.NotReady = admin.StateNotReady, "no leader"
	}
}

// loseLog has members answer as they do before a group has admitted their new log.
func loseLog(answers []overview.Response, ids ...int) {
	for _, id := range ids {
		s := answers[id-1].Status
		s.State, s.NotReady, s.NewDisk = admin.StateRefused, "node: new disk", true
		s.Groups[0] = admin.Group{Group: 1, Role: "absent", NotReady: s.NotReady, NewDisk: true}
	}
}

// move has node 3 wait at another peer address than its member has.
func move(answers []overview.Response) {
	answers[0].Status.Groups[0].Membership.Voters[2].Peer = "old:7103"
	answers[2].Status.State, answers[2].Status.Self.Peer = admin.StateWaiting, "new:7103"
}

func TestRowOfANewDisk(t *testing.T) {
	t.Parallel()
	answers := three()
	expect := func(want string) {
		t.Helper()
		for _, r := range overview.Of(answers, nil, "").Members {
			if r.ID == 2 && r.NewDisk != want || r.ID != 2 && r.NewDisk != "" {
				t.Errorf("member %d: %q; want %q of member 2 alone", r.ID, r.NewDisk, want)
			}
		}
	}
	expect("")
	loseLog(answers, 2)
	expect("new disk, not admitted yet")
	answers[0].Status.Groups[0].Membership.NewDisks = []uint64{2}
	s := answers[1].Status
	s.Groups[0].Transfers = []admin.SnapshotTransfer{{Peer: 1, Done: 340<<20 + 5, Bytes: 1 << 30}}
	expect("new disk, catching up: 340 of 1024 MiB")
	s.State, s.Groups[0].Transfers, s.Groups[0].Applied = admin.StateNotReady, nil, 2
	expect("new disk, catching up: 7 entries remaining")
	s.Summary = admin.Summary{Groups: 5, NotReady: 3}
	expect("new disk, catching up: 3 of 5 groups remaining")
	silence(answers, 2)
	expect("new disk, unreachable")
}

func TestNext(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name   string
		change func(answers []overview.Response)
		want   []string // each a part of an advice and of its command
	}{
		{"all is well", func([]overview.Response) {}, nil},
		{"a member is dead", func(a []overview.Response) { silence(a, 3) },
			[]string{"start it with its data directory", "connect status --wait --timeout 10m --admin 127.0.0.1:7201"}},
		{"a member is frozen", func(a []overview.Response) { a[2].Status, a[2].Err = nil, overview.ErrTimeout },
			[]string{"still holds its ports, so kill it first", "connect status --wait"}},
		{"the leader is dead, and none is elected yet", func(a []overview.Response) { silence(a, 1); leaderless(a) },
			[]string{"A quorum is reachable", "connect status --wait --timeout 10m --admin 127.0.0.1:7202",
				"Member 1 is unreachable", "connect status --wait"}},
		{"the cluster file has another name for the cluster", func(a []overview.Response) {
			for i := range a {
				a[i].Err, a[i].Status = overview.Check(&admin.Status{Cluster: "main", Self: a[i].Member}, a[i].Member.ID, "mian"), nil
			}
		}, []string{"address of member 1 belongs to another cluster", "",
			"address of member 2 belongs to another cluster", "",
			"address of member 3 belongs to another cluster", ""}},
		{"the certificate of a member has expired", func(a []overview.Response) { expire(a, 3) },
			[]string{"Member 3 is running, but its certificate has expired", "connect cert --renew"}},
		{"the certificates of two of three members have expired", func(a []overview.Response) { expire(a, 2, 3); leaderless(a) },
			[]string{"Member 2 is running, but its", "connect cert --renew", "Member 3 is running, but its", "connect cert --renew"}},
		{"this node has not heard of the leader", func(a []overview.Response) { a[0].Status, a[0].Err = nil, overview.ErrNotQueried },
			[]string{"Member 1 is not yet in this node's membership", "connect status --wait"}},
		{"a new disk at another address", func(a []overview.Response) { loseLog(a, 3); move(a) },
			[]string{"is not at the registered address of member 3", "connect member replace 3=127.0.0.1:7203"}},
		{"a new disk at another address, and the member still runs", func(a []overview.Response) {
			loseLog(a, 3)
			move(a)
			a[0].Status.Peers, a[2].Status.Self.Incarnation = []admin.Peer{{ID: 3, Connected: true, Incarnation: 7}}, 8
		}, []string{"still connected to another node with the same ID", "connect status --wait"}},
		{"an address that a shell would read", func(a []overview.Response) {
			loseLog(a, 3)
			a[2].Status.Manual, a[2].Member.Admin = true, "[::1]:7203"
		}, []string{"previous disk", "connect member replace 3='[::1]:7203' --admin"}},
		{"a member is starting", func(a []overview.Response) { start(a, 3) },
			[]string{"Member 3 is not ready yet", "connect status --wait --timeout 10m --admin 127.0.0.1:7201"}},
		{"two of three members are starting", func(a []overview.Response) { start(a, 1, 2); leaderless(a) },
			[]string{"A quorum is reachable", "connect status --wait",
				"Member 1 is not ready yet", "connect status --wait", "Member 2 is not ready yet", "connect status --wait"}},
		{"no majority", func(a []overview.Response) { silence(a, 1, 2); leaderless(a) },
			[]string{"at least 2 of the voters (1 2 3) must be available", ""}},
		{"nobody answers", func(a []overview.Response) { silence(a, 1, 2, 3) },
			[]string{"No member is reachable: start the missing members", ""}},
		{"the group does not exist, and a member is dead", func(a []overview.Response) {
			silence(a, 3)
			a[0].Status.Groups, a[1].Status.Groups = nil, nil
		}, []string{"Member 3 is unreachable: start it with its data directory, unless it was removed", "connect status --wait"}},
		{"the members want a token, and one is dead", func(a []overview.Response) {
			silence(a, 3)
			for i := range 2 {
				a[i].Status, a[i].Err = nil, &admin.Error{Kind: admin.KindDenied, Message: "NOAUTH"}
			}
		}, []string{"Member 1 is running but requires authentication", "", "Member 2 is running but requires authentication", "",
			"Member 3 is unreachable: start it with its data directory, unless it was removed", "connect status --wait"}},
		{"the disk is full", func(a []overview.Response) { a[1].Status.Log.Full = true },
			[]string{"The disk of member 2 is full", ""}},
		{"the disk of the leader is full", func(a []overview.Response) { a[0].Status.Log.Full = true },
			[]string{"The disk of member 1 is full", ""}},
		{"a stopped state machine", func(a []overview.Response) {
			a[1].Status.State, a[1].Status.Groups[0].Role, a[1].Status.Groups[0].Failed = admin.StateNotReady, "failed", "panic"
		}, []string{"has stopped on member 2", ""}},
		{"one has left this group, and another one is dead", func(a []overview.Response) {
			silence(a, 3)
			for i := range 2 {
				m := &a[i].Status.Groups[0].Membership
				m.Voters = []admin.Member{m.Voters[0], m.Voters[2]}
			}
			a[1].Status.Groups[0].Role, a[1].Status.Groups[0].NotReady = "absent", "node: removed"
		}, []string{"Member 3 is unreachable", "connect status --wait"}},
		{"a different data directory", func(a []overview.Response) {
			a[2].Status.State, a[2].Status.NotReady = admin.StateRefused, "refused by the others"
			a[2].Status.Groups = nil
		}, []string{"a different data directory", "connect member replace 3=127.0.0.1:7203 --admin 127.0.0.1:7201"}},
		{"a new disk", func(a []overview.Response) { loseLog(a, 3) },
			[]string{"Member 3 has lost its log and will rejoin automatically", "connect status --wait --timeout 10m --admin 127.0.0.1:7201"}},
		{"a new disk that waits for an operator", func(a []overview.Response) { loseLog(a, 3); a[2].Status.Manual = true },
			[]string{`replace_after is "never"`, "connect member replace 3=127.0.0.1:7203 --admin 127.0.0.1:7201"}},
		{"a new disk that an operator has admitted", func(a []overview.Response) {
			loseLog(a, 3)
			a[2].Status.Manual, a[0].Status.Groups[0].Membership.NewDisks = true, []uint64{3}
			a[2].Status.Groups[0].Transfers = []admin.SnapshotTransfer{{Peer: 1, Bytes: 1 << 20}}
		}, []string{"was added as a learner and is catching up", "connect member replace 3=127.0.0.1:7203"}},
		{"a new disk that no member dials", func(a []overview.Response) {
			loseLog(a, 3)
			a[2].Status.State, a[2].Status.Manual = admin.StateWaiting, true
		}, []string{"check the addresses in the node's cluster file", "connect status --wait"}},
		{"a new disk, and the only other voter that could make a majority is dead", func(a []overview.Response) {
			silence(a, 2)
			leaderless(a)
			loseLog(a, 3)
		}, []string{"start the missing members", ""}},
		{"two of three logs are lost", func(a []overview.Response) { leaderless(a); loseLog(a, 2, 3) },
			[]string{"2 of the 3 voters have lost all or part of their log (2 3)", "connect recover"}},
		{"all logs are damaged", func(a []overview.Response) { loseLog(a, 1, 2, 3) },
			[]string{"3 of the 3 voters have lost", "connect recover"}},
		{"one was not restored with the others", func(a []overview.Response) {
			restored(a[:2], "20261222063105-0123456789abcdef")
			stray(a[2:])
		}, []string{"Member 3 has data from an earlier generation", ""}},
		{"one was not restored with the others, and has lost its log", func(a []overview.Response) {
			restored(a[:2], "20261222063105-0123456789abcdef")
			loseLog(a, 3)
		}, []string{"Member 3 has data from an earlier generation", ""}},
		{"one was restored with the others, and has lost its log", func(a []overview.Response) {
			restored(a, "20261222063105-0123456789abcdef")
			loseLog(a, 3)
		}, []string{"will rejoin automatically", "connect status --wait"}},
		{"only one was restored", func(a []overview.Response) {
			restored(a[2:], "20261222063105-0123456789abcdef")
			stray(a[2:])
		}, []string{"Either stop the other members, move their data directories aside and restore them from the same backup", ""}},
		{"all were restored from different backups", func(a []overview.Response) {
			restored(a[1:2], "20261222063105-0123456789abcdef")
			restored(a[2:], "20261222063106-0123456789abcdef")
			stray(a)
		}, []string{"restore all of them from the newest backup", ""}},
		{"the leader is out of reach, and one was not restored with the others", func(a []overview.Response) {
			restored(a[:2], "20261222063105-0123456789abcdef")
			stray(a[2:])
			silence(a, 1)
		}, []string{"Member 1 is unreachable", "connect status --wait",
			"Member 3 has data from an earlier generation", ""}},
		{"one is cut off, and remembers that it has refused a node", func(a []overview.Response) {
			stray(a[2:])
			a[2].Status.NotReady += "; this node refuses others (2)"
		}, []string{"Member 3 is running but receives no messages from the leader", "connect status --wait"}},
		{"one catches up, and another one is dead", func(a []overview.Response) {
			silence(a, 3)
			a[1].Status.State, a[1].Status.NotReady = admin.StateNotReady, "catching up"
		}, []string{"Member 3 is unreachable", "connect status --wait",
			"Member 2 is not ready yet", "connect status --wait --timeout 10m --admin 127.0.0.1:7201"}},
	} {
		answers := three()
		test.change(answers)
		rows := overview.Rows(answers, 1)
		next := overview.Next(answers, rows, 1)
		if healthy := overview.Verdict(rows) == nil; healthy != (len(next) == 0) {
			t.Errorf("%s: healthy is %v, and the advice is %+v", test.name, healthy, next)
		}
		if len(next) != len(test.want)/2 {
			t.Errorf("%s: got %+v, want %q", test.name, next, test.want)
			continue
		}
		for i, a := range next {
			if !strings.Contains(a.Text, test.want[2*i]) || !strings.HasPrefix(a.Command, test.want[2*i+1]) ||
				(a.Command == "") != (test.want[2*i+1] == "") {
				t.Errorf("%s: got %+v, want %q", test.name, a, test.want[2*i:2*i+2])
			}
		}
	}
}

// A node of the old cluster was added after the backup, so it knows a later membership than the restored one, and a longer log.
func TestOldNodeDoesNotTellTheMembers(t *testing.T) {
	t.Parallel()
	answers := three()
	restored(answers, "20261222063105-0123456789abcdef")
	old := three()[2]
	old.Member.ID, old.Status.Self.ID = 4, 4
	g := &old.Status.Groups[0]
	g.Commit, g.Applied, g.Membership.Version = 90, 90, 50
	g.Membership.Voters = []admin.Member{{ID: 2}, {ID: 3}, {ID: 4}}
	before := []overview.Response{old}
	stray(before)
	answers = append(before, answers...)
	rows := overview.Rows(answers, 1)
	if m := overview.Newest(answers, 1); m.Version != 1 || overview.Verdict(rows) != nil || rows[0].Lag != 0 {
		t.Errorf("the membership is %+v, the verdict %v, and member 1 lags by %d", m, overview.Verdict(rows), rows[0].Lag)
	}
}

// A removed node that was started on an empty directory says "removed" until it has begun a new log.
func TestNextOfRemovedNode(t *testing.T) {
	t.Parallel()
	for last, want := range map[uint64]overview.Situation{0: overview.NotAdded, 66: overview.Removed} {
		self := admin.Member{ID: 4, Admin: "127.0.0.1:7204"}
		answers := append(three(), overview.Response{Member: self, Status: &admin.Status{Self: self, State: admin.StateRemoved,
			NotReady: "removed", Groups: []admin.Group{{Group: 1, Role: "absent", LastIndex: last}}}})
		if next := overview.Next(answers, overview.Rows(answers, 1), 1); len(next) != 1 || next[0].Situation != want {
			t.Errorf("with %d entries: got %+v, want %s", last, next, want)
		}
	}
}

// A node that waits is none of the members, so the cluster is healthy without it.
func TestNextOfNodeThatWaits(t *testing.T) {
	t.Parallel()
	answers := append(three(), overview.Response{Member: admin.Member{ID: 4, Admin: "127.0.0.1:7204"},
		Status: &admin.Status{Self: admin.Member{ID: 4}, State: admin.StateWaiting, NotReady: "waits to be added"}})
	rows := overview.Rows(answers, 1)
	next := overview.Next(answers, rows, 1)
	if overview.Verdict(rows) != nil || len(next) != 1 ||
		next[0].Command != "connect member add 127.0.0.1:7204 --admin 127.0.0.1:7201" {
		t.Errorf("got %+v", next)
	}
}
