package server_test

import (
	"context"
	"fmt"
	"runtime/debug"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// The test is not parallel, because it turns off the garbage collector, which may free a page between two consumers.
func TestFeedReadsNewEventsOnce(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	for _, storage := range []string{"memory", "disk"} {
		t.Run(storage, func(t *testing.T) {
			nettest.Virtual(t, func(t *testing.T) {
				var reads atomic.Int64
				counted := statemachine.ReadFeed("counted", (*newsroom).feed)
				counted.Authorize(func(_ *newsroom, a statemachine.FeedArgs) error {
					if a.After != statemachine.FeedEnd {
						reads.Add(1)
					}
					return nil
				})
				cfg := anyPort(t)
				cfg.State.Storage = storage
				s := openWith(t, cfg, newsService(counted), server.Options{})
				c := openClientWith(t, client.Options{Addresses: []string{s.ClientAddr().String()}})
				web := newWebUser(t, s, nil)
				mustPost(t, s, article{Text: "first"})

				var streams []webResponse
				var inGo []seqConsumer[statemachine.FeedEvent[string]]
				for i := range 3 {
					args := statemachine.FeedArgs{User: fmt.Sprint("user", i)}
					streams = append(streams, web.start("GET", "/counted", "", acceptEvents)())
					inGo = append(inGo, startConsumer(t, counted.Events(t.Context(), s, args)),
						startConsumer(t, counted.Events(t.Context(), c, args)))
				}
				expect := func(offset int, text string) {
					for _, stream := range streams {
						stream.expectArticle(offset, text)
					}
					for _, consumer := range inGo {
						if event, err := consumer.next(); err != nil || event.Data != text {
							t.Fatalf("got %.20q, %v; want offset %d", event.Data, err, offset)
						}
					}
				}
				expect(1, "first")

				for offset := 2; offset <= 4; offset++ {
					reads.Store(0)
					text := fmt.Sprint("event ", offset)
					mustPost(t, s, article{Text: text})
					expect(offset, text)
					if got := reads.Load(); got != 1 {
						t.Errorf("event %d was read %d times, want once", offset, got)
					}
				}
			})
		})
	}
}

// pausedStreamer runs a function before each page is requested.
type pausedStreamer struct {
	statemachine.Streamer
	beforePage func()
}

func (s pausedStreamer) Call(ctx context.Context, r statemachine.Request) ([]byte, error) {
	s.beforePage()
	return s.Streamer.Call(ctx, r)
}

func TestSharedPageIsNotSentToARejectedConsumer(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		s := openWith(t, anyPort(t), newsService(), server.Options{})
		mustPost(t, s, article{Text: "one"})
		other := newWebUser(t, s, nil).news("", acceptEvents)
		other.expectArticle(1, "one")

		// The consumer has seen the second head when it is banned, and the other one has fetched that page.
		var got []string
		paused := pausedStreamer{s, func() {
			if len(got) == 0 {
				return
			}
			other.expectArticle(2, "two")
			if _, err := banReader.Call(t.Context(), s, "eve"); err != nil {
				t.Fatal(err)
			}
			settle()
		}}
		for event, err := range newsFeed.Events(t.Context(), paused, statemachine.FeedArgs{User: "eve"}) {
			if err != nil || len(got) > 0 {
				got = append(got, fmt.Sprint(event.Data, err))
				break
			}
			got = append(got, event.Data)
			mustPost(t, s, article{Text: "two"})
		}
		if want := []string{"one", errBanned.Error()}; !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}
