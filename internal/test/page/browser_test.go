// Package page tests the status page in a real browser.
//
// It is a separate module, and runs Chromium or $CHROMIUM. In this directory, this command regenerates the manual's screenshots:
//
//	go test -run Pictures -timeout 20m -args -pictures=5m
package page

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"

	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/waittest"
)

// Tests run in the main module, where example/kv can be built.
func TestMain(m *testing.M) {
	if err := os.Chdir("../../.."); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	proctest.Main(m)
}

// tab is a page in a dedicated browser.
type tab struct {
	t   *testing.T
	ctx context.Context
	mu  struct {
		sync.Mutex
		errors []string // console errors
	}
}

// browse opens a browser window of the given width. It skips the test if no browser is installed.
// The extra options override the defaults.
func browse(t *testing.T, url string, width int64, extra ...chromedp.ExecAllocatorOption) *tab {
	t.Helper()
	path := findBrowser(t)
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(path), chromedp.DisableGPU,
		chromedp.IgnoreCertErrors, chromedp.UserDataDir(t.TempDir()), chromedp.Flag("disable-quic", true),
		chromedp.Flag("disable-component-update", true), chromedp.StartTimeout(waittest.Max))
	if os.Geteuid() == 0 {
		options = append(options, chromedp.NoSandbox) // Chromium's sandbox does not work as root
	}
	ctx, end := chromedp.NewExecAllocator(t.Context(), append(options, extra...)...)
	t.Cleanup(end)
	ctx, end = chromedp.NewContext(ctx)
	t.Cleanup(end)
	b := &tab{t: t, ctx: ctx}
	b.do(chromedp.Steps())
	if err := chromedp.Listen(ctx, b.recordError); err != nil {
		t.Fatal(err)
	}
	b.do(chromedp.EmulateViewport(width, 900), chromedp.Navigate(url))
	return b
}

// findBrowser returns the executable in $CHROMIUM, or else an installed browser.
func findBrowser(t *testing.T) string {
	t.Helper()
	names := []string{"chromium", "chromium-browser", "google-chrome", "google-chrome-stable"}
	for _, name := range append([]string{cmp.Or(os.Getenv("CHROMIUM"), names[0])}, names...) {
		if path, err := exec.LookPath(name); err == nil {
			return path
		}
	}
	t.Skipf("not installed: %s; set CHROMIUM to use another browser", strings.Join(names, ", "))
	return ""
}

// recordError records console errors, such as exceptions and Content-Security-Policy violations.
func (b *tab) recordError(event any) {
	output := ""
	switch e := event.(type) {
	case *runtime.EventExceptionThrown:
		output = (&chromedp.ExceptionError{ExceptionDetails: e.ExceptionDetails}).Error()
	case *runtime.EventConsoleAPICalled:
		if e.Type == runtime.ConsoleAPICalledTypeError || e.Type == runtime.ConsoleAPICalledTypeWarning {
			output = fmt.Sprint(e.Args)
		}
	case *log.EventEntryAdded:
		if e.Entry.Level == log.EntryLevelError || e.Entry.Level == log.EntryLevelWarning {
			output = e.Entry.Text
		}
	}
	if output != "" {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.mu.errors = append(b.mu.errors, output)
	}
}

// checkConsole fails the test if the console has logged an error.
func (b *tab) checkConsole() {
	b.t.Helper()
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.mu.errors) > 0 {
		b.t.Errorf("console errors:\n%s", strings.Join(b.mu.errors, "\n"))
	}
}

func (b *tab) do(steps ...chromedp.Action[chromedp.Void]) {
	b.t.Helper()
	if err := chromedp.Do(b.ctx, steps...); err != nil {
		b.t.Fatal(err)
	}
}

// call sends a command of the DevTools protocol.
func call[P, R any](b *tab, command cdp.Command[P, R], params P) {
	b.t.Helper()
	if _, err := chromedp.Call(b.ctx, command, params); err != nil {
		b.t.Fatalf("%s: %v", command.Method, err)
	}
}

// resize changes the width of the window.
func (b *tab) resize(width, height int64) {
	b.t.Helper()
	b.do(chromedp.EmulateViewport(width, height))
}

// dark switches between the light and dark color schemes.
func (b *tab) dark(is bool) {
	b.t.Helper()
	scheme := emulation.MediaFeature{Name: "prefers-color-scheme", Value: "light"}
	if is {
		scheme.Value = "dark"
	}
	call(b, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{&scheme}})
}

// eval evaluates a JavaScript expression in the page.
func eval[T any](b *tab, expression string) T {
	b.t.Helper()
	value, err := chromedp.Run(b.ctx, chromedp.Evaluate[T](expression))
	if err != nil {
		b.t.Fatalf("%s: %v", expression, err)
	}
	return value
}

// awaitText waits until an element contains the text.
func (b *tab) awaitText(selector, text string) {
	b.t.Helper()
	b.await(fmt.Sprintf("(document.querySelector(%q) || {innerText: ''}).innerText", selector), text)
}

// await waits until the value of a JavaScript expression contains the text. It avoids chromedp.Poll,
// which can still use the JavaScript context of the previous document after a navigation.
func (b *tab) await(expression, text string) {
	b.t.Helper()
	for deadline := time.Now().Add(waittest.Timeout); ; time.Sleep(50 * time.Millisecond) {
		got := eval[string](b, expression)
		if strings.Contains(got, text) {
			return
		}
		if time.Now().After(deadline) {
			b.t.Fatalf("%s = %q, want %q", expression, got, text)
		}
	}
}

// checkNoOverflow requires that nothing is wider than the window.
func (b *tab) checkNoOverflow() {
	b.t.Helper()
	if wide := eval[string](b, `[...document.querySelectorAll("body *")].filter((e) => !e.closest(".unseen") &&
		e.getBoundingClientRect().right > innerWidth + 0.5).map((e) => e.outerHTML.slice(0, 80)).join("\n")`); wide != "" ||
		eval[bool](b, "document.documentElement.scrollWidth > innerWidth") {
		b.t.Errorf("wider than the window:\n%s", wide)
	}
}
