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

// three returns the responses of a healthy three-member cluster led by member 1.
func three() []overview.Response {
	m := admin.Membership{Group: 1, Version: 1}
	for id := range uint64(3) {
		m.Voters = append(m.Voters, admin.Member{ID: id + 1, Admin: fmt.Sprintf("127.0.0.1:%d", 7201+id)})
	}
	responses := make([]overview.Response, 3)
	for i := range responses {
		role := "follower"
		if i == 0 {
			role = "leader"
		}
		responses[i] = overview.Response{Member: m.Voters[i], Status: &admin.Status{Self: m.Voters[i], State: admin.StateServing,
			Disk:   admin.Disk{Directory: fmt.Sprint("/data/", i+1)},
			Groups: []admin.Group{{Group: 1, Role: role, Leader: 1, Term: 2, Commit: 9, Applied: 9, Membership: m}}}}
	}
	return responses
}

var errUnreachable = errors.New("connection refused")

func setDown(responses []overview.Response, ids ...int) {
	for _, id := range ids {
		responses[id-1].Status, responses[id-1].Err = nil, errUnreachable
	}
}

// start makes members respond as if they were still loading their data.
func start(responses []overview.Response, ids ...int) {
	for _, id := range ids {
		responses[id-1].Status = nil
		responses[id-1].Err = &admin.Error{Kind: admin.KindOverloaded, Message: "starting: group 1: restoring the snapshot"}
	}
}

// expire makes requests to members fail because their certificates have expired.
func expire(responses []overview.Response, ids ...int) {
	for _, id := range ids {
		responses[id-1].Status = nil
		responses[id-1].Err = fmt.Errorf("dial tcp: %w", &overview.TLSError{Err: errcode.CertExpired.Errorf("the certificate expired")})
	}
}

func leaderless(responses []overview.Response) {
	for i := range responses {
		if s := responses[i].Status; s != nil {
			s.Groups[0].Leader, s.Groups[0].Role = 0, "candidate"
		}
	}
}

// restored makes members report the given generation.
func restored(responses []overview.Response, generation string) {
	for i := range responses {
		responses[i].Status.Generation = generation
	}
}

// isolate makes members respond as if no other member had data of their generation.
func isolate(responses []overview.Response) {
	leaderless(responses)
	for i := range responses {
		responses[i].Status.State, responses[i].Status.NotReady = admin.StateNotReady, "no leader"
	}
}

// loseLog makes members respond as if they had a new log that no group has admitted yet.
func loseLog(responses []overview.Response, ids ...int) {
	for _, id := range ids {
		s := responses[id-1].Status
		s.State, s.NotReady, s.NewDisk = admin.StateRefused, "node: new disk", true
		s.Groups[0] = admin.Group{Group: 1, Role: "absent", NotReady: s.NotReady, NewDisk: true}
	}
}

// move gives node 3 a peer address that differs from its registered one.
func move(responses []overview.Response) {
	responses[0].Status.Groups[0].Membership.Voters[2].Peer = "old:7103"
	responses[2].Status.State, responses[2].Status.Self.Peer = admin.StateWaiting, "new:7103"
}

func TestRowShowsRejoinProgress(t *testing.T) {
	t.Parallel()
	responses := three()
	expect := func(want string) {
		t.Helper()
		for _, r := range overview.Of(responses, nil, "").Members {
			if r.ID == 2 && r.NewDisk != want || r.ID != 2 && r.NewDisk != "" {
				t.Errorf("member %d: NewDisk = %q, want %q for member 2 only", r.ID, r.NewDisk, want)
			}
		}
	}
	expect("")
	loseLog(responses, 2)
	expect("new disk, not admitted to this group yet")
	responses[0].Status.Groups[0].Membership.NewDisks = []uint64{2}
	s := responses[1].Status
	s.Groups[0].Transfers = []admin.SnapshotTransfer{{Peer: 1, Done: 340<<20 + 5, Bytes: 1 << 30}}
	expect("new disk, catching up: 340 of 1024 MiB")
	s.State, s.Groups[0].Transfers, s.Groups[0].Applied = admin.StateNotReady, nil, 2
	expect("new disk, catching up: 7 entries remaining")
	s.Summary = admin.Summary{Groups: 5, NotReady: 3}
	expect("new disk, catching up: 3 of 5 groups remaining")
	setDown(responses, 2)
	expect("new disk, unreachable")
}

func TestNext(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name   string
		change func(responses []overview.Response)
		want   []string // pairs of substrings: the advice and its command
	}{
		{"healthy cluster", func([]overview.Response) {}, nil},
		{"a member is dead", func(a []overview.Response) { setDown(a, 3) },
			[]string{"start it with its data directory", "connect status --wait --timeout 10m --admin 127.0.0.1:7201"}},
		{"a member is suspended", func(a []overview.Response) { a[2].Status, a[2].Err = nil, overview.ErrTimeout },
			[]string{"still holds its ports, so kill it first", "connect status --wait"}},
		{"the leader is dead, and none is elected yet", func(a []overview.Response) { setDown(a, 1); leaderless(a) },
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
		{"the leader is not in this node's membership", func(a []overview.Response) { a[0].Status, a[0].Err = nil, overview.ErrNotQueried },
			[]string{"Member 1 is not yet in this node's membership", "connect status --wait"}},
		{"a new disk at another address", func(a []overview.Response) { loseLog(a, 3); move(a) },
			[]string{"is not at the registered address of member 3", "connect member replace 3=127.0.0.1:7203"}},
		{"a new disk at another address, and the member still runs", func(a []overview.Response) {
			loseLog(a, 3)
			move(a)
			a[0].Status.Peers, a[2].Status.Self.Incarnation = []admin.Peer{{ID: 3, Connected: true, Incarnation: 7}}, 8
		}, []string{"still connected to another node with the same ID", "connect status --wait"}},
		{"an address that needs shell quoting", func(a []overview.Response) {
			loseLog(a, 3)
			a[2].Status.Manual, a[2].Member.Admin = true, "[::1]:7203"
		}, []string{"previous disk", "connect member replace 3='[::1]:7203' --admin"}},
		{"a member is starting", func(a []overview.Response) { start(a, 3) },
			[]string{"Member 3 is not ready yet", "connect status --wait --timeout 10m --admin 127.0.0.1:7201"}},
		{"two of three members are starting", func(a []overview.Response) { start(a, 1, 2); leaderless(a) },
			[]string{"Member 1 is not ready yet", "connect status --wait", "Member 2 is not ready yet", "connect status --wait"}},
		{"a replay delays the election", func(a []overview.Response) {
			leaderless(a)
			a[0].Status.NotReady, a[0].Status.NotReadyCode = "replaying the WAL", errcode.Replaying
		}, []string{"Member 1 is replaying its WAL", "connect status --wait"}},
		{"no quorum", func(a []overview.Response) { setDown(a, 1, 2); leaderless(a) },
			[]string{"at least 2 of the voters (1 2 3) must be available", ""}},
		{"no member responds", func(a []overview.Response) { setDown(a, 1, 2, 3) },
			[]string{"No member is reachable: start the missing members", ""}},
		{"the group does not exist, and a member is dead", func(a []overview.Response) {
			setDown(a, 3)
			a[0].Status.Groups, a[1].Status.Groups = nil, nil
		}, []string{"Member 3 is unreachable: start it with its data directory, unless it was removed", "connect status --wait"}},
		{"a recovered member does not know its membership, and the former members are down", func(a []overview.Response) {
			restored(a, "20270101025012-a1f6134a59f5dfd5")
			setDown(a, 2, 3)
			a[0].Status.Groups = nil
		}, []string{"Node 2 is unreachable. Start it only if", "", "Node 3 is unreachable. Start it only if", ""}},
		{"the members require a token, and one is dead", func(a []overview.Response) {
			setDown(a, 3)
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
		{"a member has left this group, and another is dead", func(a []overview.Response) {
			setDown(a, 3)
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
		{"a new disk, and a voter needed for the quorum is dead", func(a []overview.Response) {
			setDown(a, 2)
			leaderless(a)
			loseLog(a, 3)
		}, []string{"start the missing members", ""}},
		{"two of three logs are lost", func(a []overview.Response) { leaderless(a); loseLog(a, 2, 3) },
			[]string{"2 of the 3 voters have lost all or part of their log (2 3)", "connect recover"}},
		{"all logs are corrupted", func(a []overview.Response) { loseLog(a, 1, 2, 3) },
			[]string{"3 of the 3 voters have lost", "connect recover"}},
		{"a member was not restored with the others", func(a []overview.Response) {
			restored(a[:2], "20261222063105-0123456789abcdef")
			isolate(a[2:])
		}, []string{"Member 3 has data from an earlier generation", ""}},
		{"a member was not restored with the others, and has lost its log", func(a []overview.Response) {
			restored(a[:2], "20261222063105-0123456789abcdef")
			loseLog(a, 3)
		}, []string{"Member 3 has data from an earlier generation", ""}},
		{"a member was restored with the others, and has lost its log", func(a []overview.Response) {
			restored(a, "20261222063105-0123456789abcdef")
			loseLog(a, 3)
		}, []string{"will rejoin automatically", "connect status --wait"}},
		{"only one member was restored", func(a []overview.Response) {
			restored(a[2:], "20261222063105-0123456789abcdef")
			isolate(a[2:])
		}, []string{"Member 3 was restored or recovered without the other members", ""}},
		{"all were restored from different backups", func(a []overview.Response) {
			restored(a[1:2], "20261222063105-0123456789abcdef")
			restored(a[2:], "20261222063106-0123456789abcdef")
			isolate(a)
		}, []string{"restore all of them from the newest backup", ""}},
		{"the leader is unreachable, and a member was not restored with the others", func(a []overview.Response) {
			restored(a[:2], "20261222063105-0123456789abcdef")
			isolate(a[2:])
			setDown(a, 1)
		}, []string{"Member 1 is unreachable", "connect status --wait",
			"Member 3 has data from an earlier generation", ""}},
		{"a member is partitioned, and reports an earlier rejection of a node", func(a []overview.Response) {
			isolate(a[2:])
			a[2].Status.NotReady += "; this node refuses others (2)"
			a[2].Status.NotReadyCode = errcode.RejectsPeers
		}, []string{"Member 3 is running but receives no messages from the leader", "connect status --wait"}},
		{"a member is catching up, and another is dead", func(a []overview.Response) {
			setDown(a, 3)
			a[1].Status.State, a[1].Status.NotReady = admin.StateNotReady, "catching up"
		}, []string{"Member 3 is unreachable", "connect status --wait",
			"Member 2 is not ready yet", "connect status --wait --timeout 10m --admin 127.0.0.1:7201"}},
	} {
		responses := three()
		test.change(responses)
		rows := overview.Rows(responses, 1)
		next := overview.Next(responses, rows, 1)
		if healthy := overview.Verdict(rows) == nil; healthy != (len(next) == 0) {
			t.Errorf("%s: healthy = %v, advice = %+v, want advice only if unhealthy", test.name, healthy, next)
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

// A node that joined the old cluster after the backup has a newer membership and a longer log than the restored cluster.
func TestMembershipOfEarlierGenerationIsIgnored(t *testing.T) {
	t.Parallel()
	responses := three()
	restored(responses, "20261222063105-0123456789abcdef")
	old := three()[2]
	old.Member.ID, old.Status.Self.ID = 4, 4
	g := &old.Status.Groups[0]
	g.Commit, g.Applied, g.Membership.Version = 90, 90, 50
	g.Membership.Voters = []admin.Member{{ID: 2}, {ID: 3}, {ID: 4}}
	before := []overview.Response{old}
	isolate(before)
	responses = append(before, responses...)
	rows := overview.Rows(responses, 1)
	if m := overview.Newest(responses, 1); m.Version != 1 || overview.Verdict(rows) != nil || rows[0].Lag != 0 {
		t.Errorf("membership = %+v, verdict = %v, lag of member 1 = %d, want version 1, nil and 0", m, overview.Verdict(rows), rows[0].Lag)
	}
}

// A removed node that starts on an empty directory reports "removed" until it has created a new log.
func TestAdviceForRemovedNode(t *testing.T) {
	t.Parallel()
	for last, want := range map[uint64]overview.Situation{0: overview.NotAdded, 66: overview.Removed} {
		self := admin.Member{ID: 4, Admin: "127.0.0.1:7204"}
		responses := append(three(), overview.Response{Member: self, Status: &admin.Status{Self: self, State: admin.StateRemoved,
			NotReady: "removed", Groups: []admin.Group{{Group: 1, Role: "absent", LastIndex: last}}}})
		if next := overview.Next(responses, overview.Rows(responses, 1), 1); len(next) != 1 || next[0].Situation != want {
			t.Errorf("with %d entries: got %+v, want %s", last, next, want)
		}
	}
}

// A node that is waiting to be added is not a member, so it does not affect the cluster's health.
func TestAdviceForWaitingNode(t *testing.T) {
	t.Parallel()
	responses := append(three(), overview.Response{Member: admin.Member{ID: 4, Admin: "127.0.0.1:7204"},
		Status: &admin.Status{Self: admin.Member{ID: 4}, State: admin.StateWaiting, NotReady: "waits to be added"}})
	rows := overview.Rows(responses, 1)
	next := overview.Next(responses, rows, 1)
	if overview.Verdict(rows) != nil || len(next) != 1 ||
		next[0].Command != "connect member add 127.0.0.1:7204 --admin 127.0.0.1:7201" {
		t.Errorf("advice = %+v, want connect member add", next)
	}
}
