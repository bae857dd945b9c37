package page

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/test/harness"
	"github.com/connectraft/connect/internal/test/porttest"
	"github.com/connectraft/connect/internal/test/proctest"
)

// The page of example/chat calls a real cluster from another origin.
func TestChat(t *testing.T) {
	findBrowser(t)
	var nodes []harness.Member
	for range 3 {
		a := porttest.Addresses(t, 4)
		nodes = append(nodes, harness.Member{Client: a[0], Peer: a[1], Admin: a[2], HTTP: a[3]})
	}
	files := http.NewServeMux()
	files.Handle("/", http.FileServer(http.Dir("example/chat/web")))
	files.HandleFunc("/nodes.js", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/javascript")
		_, _ = fmt.Fprintf(w, `export default ["http://%s", "http://%s", "http://%s"]`, nodes[0].HTTP, nodes[1].HTTP, nodes[2].HTTP)
	})
	site := httptest.NewServer(files)
	t.Cleanup(site.Close)
	c := proctest.NewWith(t, proctest.Build(t, "./example/chat"), "chat", nodes, fmt.Sprintf("[http]\norigins = [%q]\n", site.URL))
	c.StartAll()
	c.Ready()
	receiver := c.Nodes[1]
	post := func(room, author, text string) {
		t.Helper()
		body := fmt.Sprintf(`{"room":%q,"author":%q,"text":%q}`, room, author, text)
		c.Await("the post "+text, func() bool { // retries across leader changes
			request, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+receiver.HTTP+"/post", strings.NewReader(body))
			request.Header.Set("Idempotency-Key", text)
			response, err := site.Client().Do(request)
			if err != nil {
				t.Fatal(err)
			}
			_ = response.Body.Close()
			return response.StatusCode == http.StatusOK
		})
	}
	for i := range 25 {
		post("general", "ann", fmt.Sprintf("message-%02d", i))
	}
	post("random", "ann", "elsewhere")

	b := browse(t, site.URL, 360)
	expect := func(count int, text string) {
		t.Helper()
		b.awaitText("#messages", text)
		if got := eval[int](b, `document.querySelectorAll("article").length`); got != count {
			t.Fatalf("the page shows %d messages, want %d", got, count)
		}
	}
	click := func(selector string) {
		eval[bool](b, fmt.Sprintf("document.querySelector(%q).click(), true", selector))
	}
	expect(20, "message-24")
	click("#older")
	expect(25, "message-00")
	post("general", "bob", "live")
	expect(26, "live")

	// The first response is lost, so the page repeats the post on another node. Markup must appear as text.
	eval[bool](b, `const realFetch = fetch;
		fetch = async (url, request) => {
			if (request.method !== "POST") return realFetch(url, request);
			fetch = realFetch;
			await fetch(url, request);
			throw new Error("lost");
		};
		author.value = "<b>eve</b>"; text.value = "<img src=x>"; true`)
	click("#send")
	b.awaitText("#send:enabled", "Send")
	post("general", "bob", "afterwards")
	expect(28, "afterwards")
	b.awaitText("#messages", "<b>eve</b>")
	b.awaitText("#messages", "<img src=x>")
	b.checkNoOverflow()

	click(".author")
	expect(20, "elsewhere")
	b.checkConsole()

	// watched returns the node that serves the watch, and directs the posts to another one.
	watched := func() (n *proctest.Node) {
		c.Await("a connected page", func() bool {
			status := eval[string](b, `document.getElementById("status").textContent`)
			i := slices.IndexFunc(c.Nodes, func(n *proctest.Node) bool { return status == "Connected to http://"+n.HTTP })
			if i >= 0 {
				n, receiver = c.Nodes[i], c.Nodes[(i+1)%len(c.Nodes)]
			}
			return i >= 0
		})
		return n
	}

	frozen := watched()
	if err := frozen.Pause(); err != nil {
		t.Fatal(err)
	}
	c.Await("another leader", func() bool {
		s, ok := receiver.Status()
		return ok && s.Leader != 0 && s.Leader != frozen.ID
	})
	post("general", "ann", "not frozen")
	expect(21, "not frozen")
	if err := frozen.Resume(); err != nil {
		t.Fatal(err)
	}

	c.Kill(watched())
	post("general", "ann", "survived")
	expect(22, "survived")
}
