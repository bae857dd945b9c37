package page

import (
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"testing"

	"github.com/connectraft/connect/internal/security/access"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/waittest"
)

func TestEffectsAndTimersAreListedOnlyForAdmins(t *testing.T) {
	findBrowser(t)
	file, password := filepath.Join(t.TempDir(), "users.toml"), access.HashPassword("secret")
	users, err := access.Edit(file)
	if err == nil {
		err = errors.Join(users.Put(access.Entry{Name: "reader", Role: access.Read, Password: password}),
			users.Put(access.Entry{Name: "root", Role: access.Admin, Password: password}), users.Save())
	}
	if err != nil {
		t.Fatal(err)
	}
	c := proctest.New(t, proctest.Build(t, "./internal/operate/page/testdata/pending"), 1, fmt.Sprintf("[access]\nusers = %q\n", file))
	c.StartAll()
	n := c.Nodes[0]
	c.Await("readiness", func() bool {
		code, _ := n.Get("/readyz")
		return code == http.StatusOK
	})

	b := browse(t, "http://root:secret@"+n.Admin+"/", 1280)
	b.awaitText("#effects", "Pending effects")
	b.awaitText("#timers", "Pending timers")
	proctest.Within(t, waittest.Max, "a refresh that shows an error and a timer", func() bool {
		return eval[bool](b, `["effects", "timers"].every((name) => {
			if (document.querySelector(name === "effects" ? "#effects .why" : "#timers td")) return true;
			document.querySelector("#" + name + " button").click();
		})`)
	})
	b.awaitText("#effects", "tenant <img src=x>")
	b.awaitText("#effects", "order key <img src=x>")
	b.awaitText("#effects .why", "rejected <img src=x>")
	b.awaitText("#timers", "<img src=x>19")
	if n := eval[int](b, `document.images.length`); n != 0 {
		t.Errorf("unescaped service text created %d images, want 0", n)
	}
	b.checkNoOverflow()
	b.resize(360, 800)
	b.checkNoOverflow()
	proctest.Within(t, waittest.Max, "the second page", func() bool {
		return eval[bool](b, `document.querySelector("#timers button + button")?.click();
			document.querySelectorAll("#timers tbody tr").length === 5`)
	})
	b.awaitText("#timers", "<img src=x>24")
	b.checkConsole()

	b = browse(t, "http://reader:secret@"+n.Admin+"/", 1280)
	b.awaitText("header", "The only member is healthy.")
	if eval[bool](b, `Object.values(listings).some((l) => l.isLoading || l.page) || document.body.innerText.includes("Pending")`) {
		t.Error("the page requested listings for a read-only user")
	}
	b.checkConsole()
}
