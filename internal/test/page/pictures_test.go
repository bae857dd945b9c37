package page

import (
	"bufio"
	"context"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"net"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/connectraft/connect/internal/test/harness"
	"github.com/connectraft/connect/internal/test/porttest"
	"github.com/connectraft/connect/internal/test/proctest"
)

var pictures = flag.Duration("pictures", 0, "take the screenshots for docs/images/ after running the load for this long")

// pictureBytesMax keeps the repository small.
const pictureBytesMax = 150_000

// TestPictures takes the documentation's screenshots from five nodes of example/kv with several groups and clients. The
// cluster is first healthy, and then has one dead member and one that is catching up.
func TestPictures(t *testing.T) {
	if *pictures == 0 {
		t.Skip("only with -pictures=5m: it writes docs/images/page-*.png")
	}
	findBrowser(t)
	var members []harness.Member
	free := porttest.Addresses(t, 15)
	for i := range 5 {
		members = append(members, harness.Member{Client: free[3*i], Peer: free[3*i+1], Admin: free[3*i+2]})
	}
	c := proctest.NewWith(t, proctest.Build(t, "./example/kv"), "orders", members,
		"[snapshot]\nentries = 1000\nrate = \"128KiB\"\n")
	c.StartAll()
	c.Ready()
	o := proctest.NewOperator(t, "./cmd/connect")
	o.Run("group create 2 3 4 5 6 7 8 9 10 11 12 --admin", c.Nodes[0].Admin)
	ctx, stop := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	defer clients.Wait()
	defer stop()
	for i, n := range c.Nodes {
		clients.Go(func() { load(ctx, n.Client, i) })
	}
	runLoadFor(t, *pictures)
	b := browse(t, "http://"+c.Nodes[0].Admin+"/", 1200)
	b.awaitText("header", "All 5 members are healthy.")
	b.picture("page-healthy.png", 1200, 780)
	b.picture("page-phone-healthy.png", 390, 844)

	// A member that stays down until the others have compacted their logs receives a snapshot.
	c.Kill(c.Nodes[3])
	for range 3 {
		runLoadFor(t, 10*time.Second)
		o.Run("snapshot 1 2 3 5 --admin", c.Nodes[0].Admin)
	}
	c.Kill(c.Nodes[4])
	c.Start(c.Nodes[3])
	b.awaitText("#changes", "the snapshot at")
	b.picture("page-trouble.png", 1200, 696)
	b.dark(true)
	b.picture("page-phone-trouble.png", 390, 844)
}

// runLoadFor waits while the clients generate load.
func runLoadFor(t *testing.T, d time.Duration) {
	t.Helper()
	select {
	case <-time.After(d):
	case <-t.Context().Done():
		t.Fatal(t.Context().Err())
	}
}

// load writes and reads in several groups at a varying rate, until ctx is done. It retries while a node is down.
func load(ctx context.Context, address string, seed int) {
	value := strings.Repeat("x", 500)
	for ctx.Err() == nil {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
		if err != nil {
			time.Sleep(time.Second)
			continue
		}
		stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
		lines := bufio.NewReader(conn)
		for err == nil {
			group := 1 + max(0, rand.IntN(24)-12)
			if _, err = fmt.Fprintf(conn, "select %d\r\nset order:%d %s\r\nttl order:%d\r\n", group, rand.IntN(8000), value,
				rand.IntN(8000)); err != nil {
				break
			}
			for range 3 {
				if _, err = lines.ReadString('\n'); err != nil {
					break
				}
			}
			wave := 1.5 + math.Sin(float64(time.Now().UnixMilli())/40_000+float64(seed))
			time.Sleep(time.Duration(float64(10*time.Millisecond) * wave))
		}
		stop()
		_ = conn.Close()
	}
}

// picture saves a screenshot of a window of the given size.
func (b *tab) picture(name string, width, height int64) {
	b.t.Helper()
	b.resize(width, height)
	runLoadFor(b.t, 3*time.Second) // long enough to fetch and render an update
	b.checkNoOverflow()
	png, err := chromedp.Run(b.ctx, chromedp.CaptureScreenshot())
	if err != nil {
		b.t.Fatal(err)
	}
	if len(png) > pictureBytesMax {
		b.t.Errorf("%s has %d bytes, want at most %d", name, len(png), pictureBytesMax)
	}
	if err := os.WriteFile("docs/images/"+name, png, 0o644); err != nil {
		b.t.Fatal(err)
	}
}
