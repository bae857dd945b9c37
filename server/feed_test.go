package server_test

import (
	"encoding/base64"
	"errors"
	"fmt"
	"iter"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/memnet"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/servertest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// These tests run in virtual time.

type newsroom struct {
	News   statemachine.Feed[string]
	Banned statemachine.Map[string, bool]
}

type article struct {
	Topic, Text string
	Keep        statemachine.Retention
}

var (
	errBanned   = statemachine.NewError("BANNED", "the user is banned")
	postArticle = statemachine.Write("post", func(s *newsroom, meta statemachine.Meta, a article) (uint64, error) {
		return s.News.Append(meta, a.Topic, a.Text, a.Keep), nil
	})
	banReader = statemachine.Write("ban", func(s *newsroom, _ statemachine.Meta, user string) (bool, error) {
		s.Banned.Set(user, true)
		return true, nil
	})
	newsFeed = statemachine.ReadFeed("news", (*newsroom).feed).Authorize(func(s *newsroom, a statemachine.FeedArgs) error {
		if s.Banned.At(a.User) {
			return errBanned
		}
		return nil
	})
)

func (s *newsroom) feed() *statemachine.Feed[string] { return &s.News }

func newsService(more ...statemachine.On[*newsroom]) server.Service {
	return server.Typed(func() *newsroom { return new(newsroom) }, append(more, postArticle, banReader, newsFeed)...)
}

func mustPost(t testing.TB, c statemachine.Caller, a article) {
	t.Helper()
	if _, err := postArticle.Call(t.Context(), c, a); err != nil {
		t.Fatal(err)
	}
}

func (u webUser) news(query string, headers ...string) webResponse {
	u.t.Helper()
	return u.start("GET", "/news?"+query, "", headers...)()
}

// expectArticle reads the next event of a stream, and returns its ID.
func (r webResponse) expectArticle(offset int, text string) (id string) {
	r.t.Helper()
	id, data, _ := strings.Cut(strings.TrimPrefix(r.event(), "id: "), "\ndata: ")
	if !strings.HasPrefix(data, fmt.Sprintf(`{"offset":%d,`, offset)) || !strings.HasSuffix(data, fmt.Sprintf(`"cursor":%q,"data":%q}`, id, text)) {
		r.t.Fatalf("got the event %q with %.200s, want offset %d", id, data, offset)
	}
	return id
}

func TestFeedOverHTTP(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		s := openWith(t, anyPort(t), newsService(), server.Options{})
		web := newWebUser(t, s, nil)
		web.news("").expect(http.StatusOK, `{"events":[],"cursor":"0","more":false}`)
		mustPost(t, s, article{Text: "one"})

		stream := web.news("after=end&limit=1", acceptEvents)
		first, hasData := strings.CutSuffix(strings.TrimPrefix(stream.event(), "id: "), "\nevent: cursor\ndata")
		if !hasData {
			t.Fatalf("the stream starts with %q, want a named event with a data field", first)
		}
		poll := web.start("GET", "/news?after="+first, "", "Connect-Wait: 1m")
		web.news("after=end", "Connect-Wait: 15s").expect(http.StatusOK, `{"events":[],"cursor":"`+first+`"`)
		if got := stream.block(); got != ":" {
			t.Errorf("idle stream sent %q, want a keep-alive comment", got)
		}
		mustPost(t, s, article{Topic: "other"})
		mustPost(t, s, article{Text: "two\n\nlines"})
		poll().expect(http.StatusOK, `{"events":[{"offset":2,`)
		mustPost(t, s, article{Text: "three", Keep: statemachine.Retention{Age: 5 * time.Second}})
		for _, r := range []webResponse{stream, web.news("after=end&limit=1", acceptEvents, "Last-Event-ID: "+first)} {
			r.expectArticle(2, "two\n\nlines")
			r.expectArticle(3, "three")
		}

		time.Sleep(6 * time.Second) // the events expire without a write
		for after, code := range map[string]string{"2": "TRIMMED", "3-1": "HISTORYRESET"} {
			web.news("after="+after).expect(http.StatusConflict, code)
			web.news("after="+after, "Connect-Wait: 1m").expect(http.StatusConflict, code)
			web.news("after="+after, acceptEvents).expectEnd(code)
		}
		web.news("after=1-").expect(http.StatusBadRequest, "invalid cursor")
		web.news("limit=-1").expect(http.StatusBadRequest, "invalid limit")
		web.news("", acceptEvents, "Last-Event-ID: x").expect(http.StatusBadRequest, "Last-Event-ID: invalid cursor")
		web.news("", "Connect-After: 1").expect(http.StatusBadRequest, "is a feed")
		web.start("GET", "/openapi.json", "")().expect(http.StatusOK, `"text/event-stream":{"schema":{"$ref":"#/components/schemas/FeedEvent_string"}}`)
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		stream.expectEnd("CLOSED")
	})
}

func TestFeedReevaluatesAuthorization(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		cfg := anyPort(t)
		cfg.Access.Users = t.TempDir() + "/users.toml"
		writeUsers(t, cfg.Access.Users, "web", "reader")
		drafts := statemachine.ReadFeed("drafts", (*newsroom).feed).Requires("write").
			Authorize(func(_ *newsroom, a statemachine.FeedArgs) error { return fmt.Errorf("roles %v", a.Roles) })
		s := openWith(t, cfg, newsService(drafts), server.Options{})
		mustPost(t, s, article{Text: "one"})
		as := func(user string) webUser {
			return newWebUser(t, s, nil, "Authorization: Basic "+base64.StdEncoding.EncodeToString([]byte(user+":pass of "+user)))
		}
		as("reader").start("GET", "/drafts", "", acceptEvents)().expect(http.StatusForbidden, "NOPERM")
		as("web").start("GET", "/drafts", "", acceptEvents)().expect(http.StatusOK, "write]")
		banned, removed := as("web").news("", acceptEvents), as("reader").news("", acceptEvents)
		banned.expectArticle(1, "one")
		removed.expectArticle(1, "one")
		c := openClientWith(t, client.Options{Addresses: []string{s.ClientAddr().String()}, User: "web", Password: "pass of web"})
		inGo := startConsumer(t, newsFeed.Events(t.Context(), c, statemachine.FeedArgs{User: "ignored"}))
		if event, err := inGo.next(); err != nil || event.Data != "one" {
			t.Fatalf("got %+v, %v", event, err)
		}

		if _, err := banReader.Call(t.Context(), s, "web"); err != nil {
			t.Fatal(err)
		}
		banned.expectEnd("BANNED")
		inGo.expectLast(errBanned)
		writeUsers(t, cfg.Access.Users, "web")
		removed.expectEnd("NOAUTH")
	})
}

func TestFeedBacklogArrivesInOrder(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		s := openWith(t, anyPort(t), newsService(), server.Options{})
		const events = 21
		for n := 1; n <= events; n++ {
			mustPost(t, s, article{Text: fmt.Sprint(n)})
		}

		stream := newWebUser(t, s, nil).news("limit=2", acceptEvents)
		c := openClientWith(t, client.Options{Addresses: []string{s.ClientAddr().String()}})
		inGo := startConsumer(t, newsFeed.Events(t.Context(), c, statemachine.FeedArgs{Limit: 2}))
		for n := 1; n <= 2*events; n++ {
			if n > events {
				mustPost(t, s, article{Text: fmt.Sprint(n)})
			}
			stream.expectArticle(n, fmt.Sprint(n))
			if event, err := inGo.next(); err != nil || event.Data != fmt.Sprint(n) {
				t.Fatalf("got %+v, %v; want event %d", event, err, n)
			}
		}
	})
}

func TestFeedsPauseLongerWhileRequestsNeedTheNode(t *testing.T) {
	t.Parallel()
	const topics = 500
	postToAll := statemachine.Write("postall", func(s *newsroom, meta statemachine.Meta, _ struct{}) (bool, error) {
		for topic := range topics {
			s.News.Append(meta, fmt.Sprint(topic), "", statemachine.Retention{})
		}
		return true, nil
	})
	countBanned := statemachine.Read("banned", func(s *newsroom, _ struct{}) (int, error) { return s.Banned.Len(), nil })

	nettest.Virtual(t, func(t *testing.T) {
		s := openWith(t, anyPort(t), newsService(postToAll, countBanned), server.Options{})
		var received atomic.Int64
		for topic := range topics {
			go func() {
				for range newsFeed.Events(t.Context(), s, statemachine.FeedArgs{Topic: fmt.Sprint(topic)}) {
					received.Add(1)
				}
			}()
		}

		// deliver returns the virtual time in which all consumers receive four events, with a request after each interval.
		deliver := func(interval time.Duration) time.Duration {
			start, lastRequest := time.Now(), time.Now()
			for range 4 {
				received.Store(0)
				if _, err := postToAll.Call(t.Context(), s, struct{}{}); err != nil {
					t.Fatal(err)
				}
				for received.Load() < topics {
					time.Sleep(400 * time.Microsecond)
					if time.Since(lastRequest) < interval {
						continue
					}
					lastRequest = time.Now()
					if _, err := countBanned.Call(t.Context(), s, struct{}{}); err != nil {
						t.Fatal(err)
					}
				}
			}
			return time.Since(start)
		}
		deliver(time.Hour) // the consumers join, and use up the burst
		if idle, busy := deliver(10*time.Millisecond), deliver(0); busy < 2*idle {
			t.Errorf("delivery took %v on a busy node, want at least twice the %v of an idle one", busy, idle)
		}
	})
}

func TestStalledFeedConsumerDoesNotDelayOthers(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		s := openWith(t, anyPort(t), newsService(), server.Options{})
		web := newWebUser(t, s, nil)
		stalled, active := web.news("after=0", acceptEvents), web.news("after=0", acceptEvents)
		text := strings.Repeat("x", memnet.BufferBytes/2)
		const events = 8
		for i := range events {
			mustPost(t, s, article{Text: text, Keep: statemachine.Retention{Count: 1}})
			active.expectArticle(i+1, text)
			settle()
		}
		for range events / 2 { // the node has not buffered the later events
			if strings.Contains(stalled.event(), "TRIMMED") {
				return
			}
		}
		t.Error("the stalled consumer got no error")
	})
}

func TestFeedWaitsForAQuorum(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		cluster := servertest.Start(t, newsService(), 3)
		c := cluster.Client(nettest.Dialer(t))
		mustPost(t, c, article{Text: "one"})
		cluster.Kill(0)
		mustPost(t, c, article{Text: "two"})
		next, stop := iter.Pull2(newsFeed.Events(t.Context(), c, statemachine.FeedArgs{Limit: 1}))
		defer stop()
		if event, err, _ := next(); err != nil || event.Data != "one" {
			t.Fatalf("got %+v, %v", event, err)
		}
		cluster.Kill(1)
		cluster.Kill(2)
		cluster.Restart(0)
		second := startConsumer(t, func(yield func(string, error) bool) {
			event, err, _ := next()
			yield(event.Data, err)
		})

		// The only running node lacks the second event.
		_, err := newsFeed.Call(t.Context(), c.Group(1).At(client.Stale(0)), statemachine.FeedArgs{After: statemachine.AfterOffset(2)})
		if err == nil || errors.Is(err, statemachine.ErrHistoryReset) {
			t.Errorf("stale read: got %v, want an error other than ErrHistoryReset", err)
		}
		time.Sleep(10 * time.Second)
		cluster.Restart(1)
		second.expect("two", nil)
	})
}

func TestFeedPagesNeedNoReadIndexRound(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		configs := threeConfigs(t)
		for i, cfg := range configs {
			cfg.Members[i].HTTP = nettest.Address(t)
		}
		servers := serveAll(t, configs, func() server.Service { return newsService() })
		leader := int(servers[0].Node().Group(1).Leader()) - 1
		postTo := func(topic string) func(int) {
			return func(n int) { mustPost(t, servers[leader], article{Topic: topic, Text: fmt.Sprint(n)}) }
		}
		for i, s := range servers {
			topic := fmt.Sprint("local", i)
			pages := startConsumer(t, newsFeed.Pages(t.Context(), s, statemachine.FeedArgs{Topic: topic}))
			if _, err := pages.next(); err != nil {
				t.Fatal(err)
			}
			expectDelay(t, hops(i, leader), postTo(topic), func(n int) {
				if page, err := pages.next(); err != nil || len(page.Events) != 1 || page.Events[0].Data != fmt.Sprint(n) {
					t.Fatalf("got %+v, %v, want event %d", page, err, n)
				}
			})

			topic = fmt.Sprint("http", i)
			stream := newWebUser(t, s, nil).news("after=end&topic="+topic, acceptEvents)
			stream.event()
			expectDelay(t, hops(i, leader)+1, postTo(topic), func(n int) { stream.expectArticle(n, fmt.Sprint(n)) })
		}
	})
}
