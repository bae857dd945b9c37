package page

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/waittest"
)

func TestRequestsAndLinksStayUnderThePathPrefix(t *testing.T) {
	node, err := url.Parse(fakeNode(t, twoMembers(idleSeries())))
	if err != nil {
		t.Fatal(err)
	}

	var isDown atomic.Bool
	forward := http.StripPrefix("/staging", httputil.NewSingleHostReverseProxy(node))
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case !strings.HasPrefix(r.URL.Path, "/staging"):
			t.Errorf("the page requested %s", r.URL)
		case isDown.Load():
			http.Error(w, "Bad Gateway", http.StatusBadGateway)
		default:
			forward.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(proxy.Close)

	b := browse(t, "about:blank", 1280)
	for _, path := range []string{"/staging", "/staging/?x=1#y"} {
		b.do(chromedp.Navigate(proxy.URL + path))
		b.awaitText("header", "All 2 members are healthy.")
		got := eval[string](b, `[...document.links].map((a) => a.href.replace(location.origin, "")).join(" ")`)
		if want := "/staging/v1/status /staging/metrics /staging/readyz"; got != want {
			t.Errorf("links of %s = %q, want %q", path, got, want)
		}
	}
	eval[bool](b, `loadListing("timers", ""), true`)
	proctest.Within(t, waittest.Max, "the listing's response", func() bool { return eval[bool](b, `Boolean(listings.timers.page)`) })

	isDown.Store(true)
	b.awaitText("header", "No response from node 1")
}
