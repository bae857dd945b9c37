package internal_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/server/internal/testdata/board"
)

func TestServiceUpgradeUnderLoad(t *testing.T) {
	proctest.Long(t)
	build := func(version string) string {
		path := filepath.Join(t.TempDir(), "board")
		out, err := exec.Command("go", "build", "-buildvcs=false", "-o", path, "-ldflags=-X main.version="+version,
			"./testdata/board/serve").CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return path
	}
	old, next, connect := build("1"), build("2"), proctest.Build(t, "../../cmd/connect")
	for _, kind := range []string{"memory", "disk"} {
		t.Setenv("BOARD", kind)
		t.Run(kind+"/member down", func(t *testing.T) {
			r := startRollout(t, old, connect, "")
			r.Kill(r.Nodes[2])
			r.deploy(next, r.Nodes[:2]...)
			r.wantVersion1()
			r.deploy(next, r.Nodes[2])
			want := r.finish()
			r.rollBackAfterActivation(old, next)
			r.wantState(want)
		})
		t.Run(kind+"/rollback", func(t *testing.T) {
			r := startRollout(t, old, connect, "[upgrade]\nhold = true\n")
			r.deploy(next, r.Nodes...)
			wantText(t, r.connect("status --wait"), "service version 1 is active; the binary supports versions 1 to 2; on hold")
			r.deploy(old, r.Nodes...)
			r.deploy(next, r.Nodes...)
			r.wantVersion1()
			wantText(t, r.connect("upgrade finalize"), "service version 2 is active")
			r.restoreAndRecover(r.finish())
		})
	}
}

// rollout is a cluster of three processes to which clients post valid messages and spam.
type rollout struct {
	*proctest.Cluster
	t        *testing.T
	operator *proctest.Operator
	stopLoad func()
	// responses maps each text to the stored message, or to "" if it was rejected as spam.
	responses          sync.Map
	accepted, rejected atomic.Int64
}

func startRollout(t *testing.T, binary, connect, config string) *rollout {
	r := &rollout{Cluster: proctest.New(t, binary, 3, config), t: t, operator: &proctest.Operator{T: t, Binary: connect}}
	r.StartAll()
	r.Ready()
	c := r.client()
	ctx, cancel := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	for _, prefix := range []string{"ham", "eggs", "spam"} {
		writers.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				text := fmt.Sprint(prefix, i)
				switch message, err := board.Post.Call(ctx, c, text); {
				case err == nil:
					r.responses.Store(text, message)
					r.accepted.Add(1)
				case errors.Is(err, board.ErrSpam):
					r.responses.Store(text, "")
					r.rejected.Add(1)
				}
			}
		})
	}
	r.stopLoad = func() { cancel(); writers.Wait() }
	t.Cleanup(r.stopLoad)
	r.awaitWrites()
	return r
}

func (r *rollout) client() *client.Client {
	c, err := client.Open(client.Options{Addresses: []string{r.Nodes[0].Client, r.Nodes[1].Client, r.Nodes[2].Client}})
	must(r.t, err)
	r.t.Cleanup(func() { _ = c.Close() })
	return c
}

func (r *rollout) connect(command string) string {
	return r.operator.Run(command, "--config", r.Config)
}

func (r *rollout) awaitWrites() {
	want := r.accepted.Load() + 100
	r.Await("more writes", func() bool { return r.accepted.Load() >= want })
}

func (r *rollout) restart(n *proctest.Node, binary string) {
	r.Kill(n)
	n.Program = binary
	r.Start(n)
}

func (r *rollout) deploy(binary string, nodes ...*proctest.Node) {
	for _, n := range nodes {
		r.restart(n, binary)
		r.Ready()
		r.awaitWrites()
	}
}

func (r *rollout) wantVersion1() {
	if r.rejected.Load() > 0 {
		r.t.Fatal("version 2 was activated too early")
	}
}

// finish waits until version 2 rejects spam, stops the load, checks every response against the state, and returns the state.
func (r *rollout) finish() string {
	r.Await("rejected spam", func() bool { return r.rejected.Load() >= 20 })
	r.stopLoad()
	for _, n := range r.Nodes { // drops the writes in flight, and makes every replica replay its log
		r.Kill(n)
	}
	r.StartAll()
	r.connect("status --wait")
	state, err := board.List.Call(r.t.Context(), r.client(), struct{}{})
	must(r.t, err)
	parts := strings.Split(state, "(2)")
	if len(parts) != 2 || !strings.Contains(parts[0], "spam") || strings.Contains(parts[0], " v2") || strings.Contains(parts[1], " v1") {
		r.t.Fatalf("want spam and version 1 before a single upgrade, and version 2 after it: %s", state)
	}
	stored := map[any]string{}
	for _, message := range strings.SplitAfter(parts[0]+parts[1], "]") {
		text, _, _ := strings.Cut(strings.TrimPrefix(message, "["), " ")
		stored[text] += message
	}
	for text, response := range r.responses.Range {
		if stored[text] != response {
			r.t.Fatalf("%s: the response was %q, but the state has %q", text, response, stored[text])
		}
	}
	r.t.Logf("%d writes were accepted, and %d were rejected", r.accepted.Load(), r.rejected.Load())
	r.wantState(state)
	return state
}

// wantState checks the version of each running node, and the state that an offline replay of its directory produces.
func (r *rollout) wantState(want string) {
	r.t.Helper()
	r.Ready()
	for _, n := range slices.DeleteFunc(slices.Clone(r.Nodes), func(n *proctest.Node) bool { return !n.Running() }) {
		if g := n.Report().Groups[0]; g.ServiceVersion != 2 || g.Differs != "" {
			r.t.Fatalf("node %d: %+v", n.ID, g)
		}
		must(r.t, n.Signal(syscall.SIGTERM))
		r.Wait(n)
		got, err := exec.Command(n.Program, "-data", n.Dir, "-replay", "0", "list").CombinedOutput()
		if string(got) != fmt.Sprintf("%q\n", want) {
			r.t.Fatalf("node %d has a different state: %.200s, %v", n.ID, got, err)
		}
		r.Start(n)
		r.Ready()
	}
}

// rollBackAfterActivation starts the old binary on the data of version 2, before and after a snapshot.
func (r *rollout) rollBackAfterActivation(old, next string) {
	n := r.Nodes[0]
	for range 2 {
		must(r.t, os.Truncate(n.Log, 0))
		r.restart(n, old)
		r.Await("the old binary stops", func() bool {
			log, _ := os.ReadFile(n.Log)
			if strings.Contains(string(log), "corrupt") || strings.Contains(string(log), "trying an older one") {
				r.t.Fatalf("the version was treated as corruption: %s", log)
			}
			return strings.Contains(string(log), "supports service version 1, but the data requires version 2")
		})
		r.restart(n, next)
		r.Ready()
		r.connect("snapshot 1")
	}
}

// restoreAndRecover checks that a restore and a recovery preserve the service version. The hold rules out a second activation.
func (r *rollout) restoreAndRecover(want string) {
	backup := filepath.Join(r.Dir, "backup")
	r.connect("snapshot 1 2 3")
	r.connect("backup --output " + backup)
	r.Restore(r.operator, backup)
	r.wantState(want)
	for _, n := range r.Nodes {
		r.Kill(n)
	}
	r.connect("recover --apply " + r.Nodes[0].Dir)
	r.Start(r.Nodes[0])
	r.wantState(want)
}
