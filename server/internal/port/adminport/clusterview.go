package adminport

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/system/errcode"
	"github.com/connectraft/connect/server/internal/request/backend"
)

// clusterView collects the status of all members for the page, because a browser may reach only this node. The
// addresses come from the membership, or from the cluster file if the node has none. However many pages are open, it
// asks the members at most once in a viewPeriod.
type clusterView struct {
	port   *Port
	flight singleflight.Group
	// flight guards the following fields.
	answers []overview.Answer
	at      time.Time
	silent  map[uint64]silence
}

// silence has the first and the last of a series of unanswered requests to a member.
type silence struct{ first, last time.Time }

const (
	viewPeriod   = time.Second
	viewTime     = time.Second // for a member to answer
	viewBytesMax = 16 << 20    // of an answer; 10,000 groups have 1 MiB
	viewMembers  = 64
	// silenceGap is the pause between two requests after which a series starts anew.
	silenceGap = 10 * time.Second
)

func newClusterView(a *Port) *clusterView {
	return &clusterView{port: a, silent: make(map[uint64]silence)}
}

// getCluster answers with the whole cluster; ?find=N chooses the groups whose id begins so.
func (a *Port) getCluster(w http.ResponseWriter, r *http.Request) {
	v := a.view
	type view struct {
		answers []overview.Answer
		silent  map[uint64]time.Duration
	}
	got, _, _ := v.flight.Do("", func() (any, error) {
		if time.Since(v.at) > viewPeriod {
			v.answers, v.at = v.ask(r), time.Now()
		}
		return view{v.answers, v.silences()}, nil
	})
	seen := got.(view)
	c := overview.Of(seen.answers, seen.silent, r.URL.Query().Get("find"))
	c.Cluster, c.Self, c.Time = a.backend.Config.Cluster.ID, a.backend.Config.Node.ID, time.Now()
	a.completeCommands(c.Advice)
	answerJSON(w, c)
}

// gather asks all other members at once for the status at path, on behalf of the sender of r, which may be nil. The first answer
// is self. Any goroutine may call it.
func (v *clusterView) gather(ctx context.Context, self *admin.Status, path string, r *http.Request) []overview.Answer {
	members := []admin.Member{self.Self}
	for _, m := range v.members(self) {
		if m.ID != self.Self.ID && len(members) < viewMembers {
			m.Admin = admin.Dialable(m.Admin, m.Peer)
			members = append(members, m)
		}
	}
	answers := make([]overview.Answer, len(members))
	answers[0] = overview.Answer{Member: self.Self, Status: self}
	answers[0].Member.Admin = admin.Dialable(self.Self.Admin, self.Self.Peer)
	ctx, cancel := context.WithTimeout(ctx, viewTime)
	defer cancel()
	var asked sync.WaitGroup
	for i, m := range members[1:] {
		a := &answers[i+1]
		a.Member = m
		asked.Go(func() { a.Status, a.Err = v.port.askMember(ctx, m, path, r) })
	}
	asked.Wait()
	return answers
}

// ask gathers the answers for the page, and notes which members are silent.
func (v *clusterView) ask(r *http.Request) []overview.Answer {
	answers := v.gather(context.Background(), v.port.reportWithHistory(backend.FirstGroup), "/v1/status?group=1&recent=true", r)
	now := time.Now()
	for _, a := range answers {
		id, was := a.Member.ID, v.silent[a.Member.ID]
		switch {
		case a.Err == nil:
			delete(v.silent, id)
		case now.Sub(was.last) > silenceGap:
			v.silent[id] = silence{now, now}
		default:
			v.silent[id] = silence{was.first, now}
		}
	}
	return append(answers, unknownMembers(answers)...)
}

// unknownMembers returns a failed answer for each member that other nodes name and this node does not know yet. Such a
// member is not asked: only this node's own membership is trusted for addresses.
func unknownMembers(answers []overview.Answer) (missing []overview.Answer) {
	newest := overview.Newest(answers, backend.FirstGroup)
	if newest == nil {
		return nil
	}
	for _, m := range slices.Concat(newest.Voters, newest.Learners) {
		if !slices.ContainsFunc(answers, func(a overview.Answer) bool { return a.Member.ID == m.ID }) {
			m.Admin = admin.Dialable(m.Admin, m.Peer)
			missing = append(missing, overview.Answer{Member: m, Err: overview.ErrNotAsked})
		}
	}
	return missing
}

// members returns the members whose addresses this node knows.
func (v *clusterView) members(self *admin.Status) []admin.Member {
	if len(self.Groups) > 0 && len(self.Groups[0].Membership.Voters) > 0 {
		m := &self.Groups[0].Membership
		return slices.Concat(m.Voters, m.Learners)
	}
	return self.Configured
}

// silences returns how long each unresponsive member has been silent. The time counts from when its connections broke,
// if that was before the first unanswered request.
func (v *clusterView) silences() map[uint64]time.Duration {
	silent := make(map[uint64]time.Duration)
	for id, s := range v.silent {
		since := s.first
		if lost := v.port.recorder.lostSince(id); !lost.IsZero() && lost.Before(since) {
			since = lost
		}
		silent[id] = time.Since(since)
	}
	return silent
}

// askMember asks another node for its status, on behalf of the sender of r.
func (a *Port) askMember(ctx context.Context, m admin.Member, path string, r *http.Request) (*admin.Status, error) {
	response, err := a.backend.AskAdmin(ctx, m.ID, m.Admin, path, r)
	switch {
	case errors.Is(err, context.DeadlineExceeded):
		return nil, overview.ErrNoAnswer
	case errors.Is(err, io.EOF):
		return nil, errors.New("connection closed before a response was received")
	case err != nil:
		return nil, err
	}
	defer func() { _ = response.Body.Close() }()
	body := io.LimitReader(response.Body, viewBytesMax)
	if response.StatusCode != http.StatusOK {
		var f admin.Failure
		text, _ := io.ReadAll(body) // a partial body fails to parse below
		switch {
		case json.Unmarshal(text, &f) == nil && f.Error != nil:
			return nil, f.Error
		case overview.WantsTLS(text):
			err := errcode.TLSRequired.Errorf("the admin port requires TLS: tls.operators differs between that member and this node")
			return nil, &overview.TLSError{Err: err}
		}
		return nil, fmt.Errorf("unexpected HTTP status %s", response.Status)
	}
	status := new(admin.Status)
	if err := json.NewDecoder(body).Decode(status); err != nil {
		return nil, errors.New("invalid status response")
	}
	if err := overview.Check(status, m.ID, a.backend.Config.Cluster.ID); err != nil {
		return nil, err
	}
	status.ToMembers()
	return status, nil
}
