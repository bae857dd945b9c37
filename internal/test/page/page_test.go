package page

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/connectraft/connect/internal/operate/admin"
	"github.com/connectraft/connect/internal/operate/overview"
	"github.com/connectraft/connect/internal/operate/page"
	"github.com/connectraft/connect/internal/security/access"
	"github.com/connectraft/connect/internal/test/proctest"
)

// The page of a real cluster tells when a member dies, and when the node dies that it came from.
func TestPageTellsWhoIsGone(t *testing.T) {
	findBrowser(t)
	c := proctest.New(t, proctest.Build(t, "./example/kv"), 3, "")
	c.StartAll()
	c.Ready()
	b := browse(t, "http://"+c.Nodes[0].Admin+"/", 1280)
	b.shows("header", "All 3 members are healthy.")
	b.shows("#events", "leader_changed")
	b.fits()
	b.resize(360, 800)
	b.fits()

	c.Kill(c.Nodes[2])
	b.shows("header", "1 of 3 members are not healthy.")
	b.shows("#members", "No response for")
	b.shows("#next", "connect status --wait --timeout 10m --admin 127.0.0.1:")
	b.fits()
	b.resize(1280, 800)
	b.fits()
	b.quiet()

	c.Kill(c.Nodes[0])
	b.shows("header", "No response from node 1 for")
	b.shows("header", "Last updated at")
	if !eval[bool](b, `document.body.classList.contains("old")`) {
		t.Error("old figures look like current ones")
	}
	c.Start(c.Nodes[0])
	b.shows("header", "1 of 3 members are not healthy.")
}

// The page works where nodes encrypt and users have passwords: the browser sends what it was given once.
func TestPageBehindTLSAndPasswords(t *testing.T) {
	findBrowser(t)
	dir := t.TempDir()
	file := filepath.Join(dir, "users.toml")
	users, err := access.Edit(file)
	if err == nil {
		err = errors.Join(users.Put(access.Entry{Name: "ann", Role: access.Read,
			Password: access.HashPassword("secret")}), users.Save())
	}
	if err != nil {
		t.Fatal(err)
	}
	c := proctest.New(t, proctest.Build(t, "./example/kv"), 3,
		fmt.Sprintf("[access]\nusers = %q\n[tls]\noperators = \"tls\"\n"+
			"cert = \"%[2]s/node-{id}.crt\"\nkey = \"%[2]s/node-{id}.key\"\nca = \"%[2]s/ca.crt\"\n", file, dir))
	proctest.NewOperator(t, "./cmd/connect").Run("cert --config", c.Config)
	c.StartAll()
	b := browse(t, "https://ann:secret@"+c.Nodes[0].Admin+"/", 1280)
	b.shows("header", "All 3 members are healthy.")
}

// fakeNode serves the page with what overview makes of some answers.
func fakeNode(t *testing.T, answers []overview.Response) string {
	t.Helper()
	mux := http.NewServeMux()
	mux.Handle("GET /{$}", page.Handler())
	mux.HandleFunc("GET /v1/cluster", func(w http.ResponseWriter, r *http.Request) {
		c := overview.Of(answers, map[uint64]time.Duration{3: 12 * time.Second}, r.URL.Query().Get("find"))
		c.Cluster, c.Self, c.Time = markup, 1, time.Now()
		if err := json.NewEncoder(w).Encode(c); err != nil {
			t.Error(err)
		}
	})
	s := httptest.NewServer(mux)
	t.Cleanup(s.Close)
	return s.URL
}

// A member that only others name is not asked, so it is not known for how long it has been silent.
func TestMemberThatWasNotAsked(t *testing.T) {
	m := admin.Membership{Group: 1, Version: 1, Voters: []admin.Member{{ID: 1, Admin: "127.0.0.1:1"}, {ID: 2, Admin: "127.0.0.1:2"}}}
	b := browse(t, fakeNode(t, []overview.Response{
		{Member: m.Voters[0], Status: &admin.Status{Self: m.Voters[0], State: admin.StateServing, Groups: []admin.Group{
			{Group: 1, Role: "leader", Leader: 1, Term: 2, Membership: m}}}},
		{Member: m.Voters[1], Err: errors.New("not yet in this node's membership")},
	}), 1280)
	b.shows("#members", "not yet in this node's membership")
	if eval[bool](b, `document.body.textContent.includes("NaN")`) {
		t.Error("the page tells for how long a member is silent that was not asked")
	}
}

// The line of the subscribers sums the members. It is left out while none of them reports any, as with an old release.
func TestLineOfSubscribers(t *testing.T) {
	m := admin.Membership{Group: 1, Version: 1, Voters: []admin.Member{{ID: 1, Admin: "127.0.0.1:1"}, {ID: 2, Admin: "127.0.0.1:2"}}}
	cluster := func(subscribers [2]*admin.Watchers, rates []float64) string {
		var answers []overview.Response
		for i, role := range []string{"leader", "follower"} {
			none := []float64{0}
			answers = append(answers, overview.Response{Member: m.Voters[i], Status: &admin.Status{
				Self: m.Voters[i], State: admin.StateServing, Watchers: subscribers[i],
				Groups: []admin.Group{{Group: 1, Role: role, Leader: 1, Term: 2, Membership: m}},
				Recent: &admin.Recent{TimeSeries: admin.TimeSeries{PeriodSeconds: 5, Writes: none, Reads: none, WriteP99: none, ReadP99: none,
					Updates: rates}}}})
		}
		return fakeNode(t, answers)
	}
	b := browse(t, cluster([2]*admin.Watchers{
		{Count: 1000, Limit: 10_000, Reads: 200, Bytes: 1 << 20, LimitBytes: 1 << 30},
		{Count: 9500, Limit: 10_000, Reads: 1000, Bytes: 3 << 20, LimitBytes: 1 << 30, Refused: 12},
	}, []float64{475}), 360)
	b.shows("#subscribers", "Watches: 10,500 watchers on 1,200 reads, 950 updates/s, 4.0 MiB of memory, "+
		"12 rejected by a limit since the members started. Member 2 uses 95 % of limits.subscribers.")
	b.fits()

	b.do(chromedp.Navigate(cluster([2]*admin.Watchers{{Count: 1, Limit: 10, Reads: 1, Bytes: 800, LimitBytes: 1 << 30}}, nil)))
	b.shows("#subscribers", "Watches: 1 watcher on 1 read, 800 B of memory.")

	b.do(chromedp.Navigate(cluster([2]*admin.Watchers{{Limit: 10, LimitBytes: 1 << 30}}, nil)))
	b.shows("#members", "follower")
	if line := eval[string](b, `document.getElementById("subscribers").innerText`); line != "" {
		t.Errorf("without subscribers the page says %q", line)
	}
	b.quiet()
}

// markup does something if a page takes it for more than text.
const markup = `<script>hacked = 1</script><img src=x onerror="hacked = 1"><b>`

// Whatever others write is text: names, addresses, errors, details of events.
func TestTextsStayText(t *testing.T) {
	m := admin.Membership{Group: 1, Version: 1}
	for id := range uint64(3) {
		m.Voters = append(m.Voters, admin.Member{ID: id + 1, Admin: markup, Peer: markup, Client: markup})
	}
	var answers []overview.Response
	for i, v := range m.Voters {
		role := "follower"
		if i == 0 {
			role = "leader"
		}
		none := []float64{0}
		s := &admin.Status{Cluster: markup, Version: markup, Self: v, State: admin.StateServing, Recent: &admin.Recent{
			TimeSeries: admin.TimeSeries{PeriodSeconds: 5, Writes: none, Reads: none, WriteP99: none, ReadP99: none},
			Changes:    []admin.ActiveChange{{Group: 1, Progress: admin.Progress{Step: markup}}},
			Events:     []admin.RecentEvent{{Event: admin.Event{Node: v.ID, Time: time.Now(), Kind: markup, Detail: markup}}},
		}}
		for id := range uint64(1000) {
			s.Recent.Groups = append(s.Recent.Groups, admin.GroupBrief{Group: id + 1, Role: role, Leader: 1, Term: 2,
				Commit: 9, Applied: 9})
		}
		s.Recent.Groups[7].Problem = markup
		s.Groups = []admin.Group{{Group: 1, Role: role, Leader: 1, Term: 2, Commit: 9, Applied: 9, Membership: m,
			NotReady: markup}}
		answers = append(answers, overview.Response{Member: v, Status: s})
	}
	answers[1].Status.Stop = &admin.Stop{Group: 8, Reason: markup}
	answers[2].Status, answers[2].Err = nil, errors.New(markup)
	b := browse(t, fakeNode(t, answers), 360)
	b.shows("#next", "has stopped on member 2: "+markup)
	for _, place := range []string{"h1", "#members", "#changes", "#list", "#events", "#foot"} {
		b.shows(place, markup)
	}
	if eval[bool](b, `"hacked" in window || document.querySelectorAll("body img, main script").length > 0`) {
		t.Error("a text has become markup")
	}
	b.fits()
	b.shows("#counts", "1 of 1,000 unhealthy")
	const shown = `document.querySelectorAll("#list tbody tr:not(.note)").length`
	if rows := eval[int](b, shown); rows != 1 {
		t.Errorf("%d groups are shown, want the one in trouble", rows)
	}
	eval[bool](b, `document.querySelector("#list button").click(), true`)
	if rows := eval[int](b, shown); rows != 50 {
		t.Errorf("%d groups are shown, want 50", rows)
	}
	eval[bool](b, `document.getElementById("find").value = "99",
		document.getElementById("find").dispatchEvent(new Event("input")), true`)
	b.shows("#list tbody tr:last-child", "999")
	b.quiet()
}
