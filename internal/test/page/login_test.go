package page

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	neturl "net/url"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/cdproto/fetch"
	"github.com/chromedp/cdproto/network"
	cdppage "github.com/chromedp/cdproto/page"
	"github.com/chromedp/chromedp"

	"github.com/connectraft/connect/internal/security/access"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/waittest"
)

// editUsers changes or creates a users file.
func editUsers(t *testing.T, file string, change func(*access.File) error) {
	t.Helper()
	users, err := access.Edit(file)
	if err == nil {
		err = errors.Join(change(users), users.Save())
	}
	if err != nil {
		t.Fatal(err)
	}
}

// usersFile creates a users file in which each user has the role read and the password "secret".
func usersFile(t *testing.T, names ...string) string {
	t.Helper()
	t.Setenv("PAGE_PASSWORD", "secret") // needs no slow hash
	file := filepath.Join(t.TempDir(), "users.toml")
	for _, name := range names {
		editUsers(t, file, func(users *access.File) error {
			return users.Put(access.Entry{Name: name, Role: access.Read, Password: "env:PAGE_PASSWORD"})
		})
	}
	return file
}

// loginDialogs replaces the browser's login dialogs. The request of each waits until logIn is called.
type loginDialogs struct {
	*tab
	opened chan *fetch.EventAuthRequired
	loaded chan struct{} // receives a value for each loaded document
}

func interceptLoginDialogs(b *tab) loginDialogs {
	b.t.Helper()
	d := loginDialogs{b, make(chan *fetch.EventAuthRequired, 100), make(chan struct{}, 100)}
	err := chromedp.Listen(b.ctx, func(event any) {
		switch e := event.(type) {
		case *fetch.EventRequestPaused:
			go func() { // a listener must not block, and the page may have aborted the request
				_, _ = chromedp.Call(b.ctx, fetch.ContinueRequest, fetch.ContinueRequestParams{RequestID: e.RequestID})
			}()
		case *fetch.EventAuthRequired:
			d.opened <- e
		case *cdppage.EventLoadEventFired:
			d.loaded <- struct{}{}
		}
	})
	if err != nil {
		b.t.Fatal(err)
	}

	call(b, fetch.Enable, fetch.EnableParams{HandleAuthRequests: new(true)})
	return d
}

// logIn clicks a link, and answers the dialogs of its navigation until the status page has loaded.
func (d loginDialogs) logIn(link, user string) {
	d.t.Helper()
	eval[bool](d.tab, link+".click(), true")

	answer := fetch.AuthChallengeResponse{Response: "ProvideCredentials", Username: user, Password: "secret"}
	for deadline := time.After(waittest.Timeout); ; {
		select {
		case e := <-d.opened:
			if e.ResourceType != network.ResourceTypeDocument {
				d.t.Fatalf("the script's request for %s opened a login dialog", e.Request.URL)
			}
			call(d.tab, fetch.ContinueWithAuth, fetch.ContinueWithAuthParams{RequestID: e.RequestID, AuthChallengeResponse: &answer})
		case <-d.loaded:
			// A busy node may be unable to check the previous password in time.
			if eval[bool](d.tab, `document.contentType === "text/html" || (location.reload(), false)`) {
				return
			}
		case <-deadline:
			d.t.Fatal("the status page did not load")
		}
	}
}

// Nobody answers a dialog while the page is open, so it must learn of the rejection without one.
func TestRemovedUserIsOfferedALogin(t *testing.T) {
	findBrowser(t)
	file := usersFile(t, "ann", "bob")
	c := proctest.New(t, proctest.Build(t, "./example/kv"), 1, fmt.Sprintf("[access]\nusers = %q\n", file))
	c.StartAll()
	c.Ready()

	b := browse(t, "about:blank", 1280)
	dialogs := interceptLoginDialogs(b)
	dialogs.logIn(fmt.Sprintf(`Object.assign(document.createElement("a"), {href: "http://%s/"})`, c.Nodes[0].Admin), "ann")
	b.awaitText("header", "The only member is healthy.")

	editUsers(t, file, func(users *access.File) error { return users.Remove("ann") })
	b.awaitText("header", "The login is no longer accepted.")
	b.awaitText("header a", "Log in")

	// The request of a listing opens no dialog either.
	eval[bool](b, `loadListing("timers", ""), true`)
	b.await(`listings.timers.page ? "done" : ""`, "done")

	dialogs.logIn(`document.querySelector("header a")`, "bob")
	b.awaitText("header", "The only member is healthy.")
}

// startWithTLS starts three nodes with users, and with the given value of tls.operators. It returns
// the address of a status page with a login, and the directory of the certificates.
func startWithTLS(t *testing.T, operators string) (url, certs string) {
	t.Helper()
	certs = t.TempDir()
	c := proctest.New(t, proctest.Build(t, "./example/kv"), 3,
		fmt.Sprintf("[access]\nusers = %q\n[tls]\noperators = %q\n"+
			"cert = \"%[3]s/node-{id}.crt\"\nkey = \"%[3]s/node-{id}.key\"\nca = \"%[3]s/ca.crt\"\n",
			usersFile(t, "ann"), operators, certs))
	proctest.NewOperator(t, "./cmd/connect").Run("cert --config", c.Config)
	c.StartAll()

	c.Await("the admin port", func() bool {
		conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", c.Nodes[0].Admin)
		return err == nil && conn.Close() == nil
	})
	return "https://ann:secret@" + c.Nodes[0].Admin + "/", certs
}

// The status page works with TLS and authentication, because the browser resends the credentials.
func TestPageBehindTLSAndPasswords(t *testing.T) {
	findBrowser(t)
	url, _ := startWithTLS(t, "tls")
	browse(t, url, 1280).awaitText("header", "All 3 members are healthy.")
}

// The browser imports the certificates as docs/monitoring.md describes, and verifies the node's.
func TestPageWithAnOperatorCertificate(t *testing.T) {
	findBrowser(t)
	if runtime.GOOS != "linux" {
		t.Skip("the browser uses the system's certificate store")
	}
	for _, program := range []string{"openssl", "certutil", "pk12util"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skipf("not installed: %s", program)
		}
	}
	url, certs := startWithTLS(t, "mutual")

	home := t.TempDir()
	setup := exec.CommandContext(t.Context(), "bash", "-ec", `
		store=$1/.pki/nssdb
		mkdir -p "$store" "$1/profile/Default"
		openssl pkcs12 -export -in operator.crt -inkey operator.key -out operator.p12 -passout pass:secret
		certutil -d "sql:$store" -N --empty-password
		certutil -d "sql:$store" -A -n connect -t C,, -i ca.crt
		pk12util -d "sql:$store" -i operator.p12 -W secret`, "bash", home)
	setup.Dir = certs
	if output, err := setup.CombinedOutput(); err != nil {
		t.Fatalf("importing the certificates: %v\n%s", err, output)
	}

	// This setting replaces the dialog in which the user selects a certificate.
	const preferences = `{"profile": {"content_settings": {"exceptions": {"auto_select_certificate":
		{"https://127.0.0.1:*,*": {"setting": {"filters": [{}]}}}}}}}`
	profile := filepath.Join(home, "profile")
	if err := os.WriteFile(filepath.Join(profile, "Default", "Preferences"), []byte(preferences), 0o600); err != nil {
		t.Fatal(err)
	}

	b := browse(t, url, 1280, chromedp.Env("HOME="+home), chromedp.UserDataDir(profile),
		chromedp.Flag("ignore-certificate-errors", false))
	b.awaitText("header", "All 3 members are healthy.")
}

// A member whose users file differs from the majority's rejects a login with a retryable error.
func TestRetryableLoginErrorDoesNotEndPolling(t *testing.T) {
	node, err := neturl.Parse(fakeNode(t, twoMembers(idleSeries())))
	if err != nil {
		t.Fatal(err)
	}
	var isRejecting atomic.Bool
	forward := httputil.NewSingleHostReverseProxy(node)
	front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !isRejecting.Load() {
			forward.ServeHTTP(w, r)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(http.StatusServiceUnavailable)
		_, _ = fmt.Fprint(w, `{"error": {"message": "cannot check the login"}}`)
	}))
	t.Cleanup(front.Close)

	b := browse(t, front.URL, 1280)
	b.awaitText("header", "All 2 members are healthy.")
	isRejecting.Store(true)
	b.awaitText("header", "Cannot check the login.")
	b.awaitText("header", "Try another member: 127.0.0.1:2")
	isRejecting.Store(false)
	b.awaitText("header", "All 2 members are healthy.")
}
