package main

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/client"
	"github.com/connectraft/connect/example/fleet/fleet"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/harness"
	"github.com/connectraft/connect/internal/test/porttest"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/waittest"
	"github.com/connectraft/connect/statemachine"
)

const (
	// pauseVariable is the environment variable with a directory of pause files. Indexing a job blocks while a file is named after its ID.
	pauseVariable = "FLEET_TEST_PAUSES"
	// undeclaredVariable makes the binary add its index without a version.
	undeclaredVariable = "FLEET_TEST_UNDECLARED"
)

func TestMain(m *testing.M) {
	proctest.RunMainIfChild(func() {
		byPool = statemachine.Index("pool", fleet.Jobs, pausingPoolKey).Since(2)
		if os.Getenv(undeclaredVariable) != "" {
			byPool = statemachine.Index("pool", fleet.Jobs, poolKey)
			fleet.Declarations = append(fleet.Declarations, statemachine.Upgrade[*fleet.State](2, nil))
		}
		main()
	})
	proctest.Main(m)
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

func pausingPoolKey(j fleet.Job) statemachine.Key {
	for pause := filepath.Join(os.Getenv(pauseVariable), fmt.Sprint(j.ID)); exists(pause); time.Sleep(time.Millisecond) {
		_ = os.WriteFile(pause+".reached", nil, 0o644) // the test times out without it
	}
	return poolKey(j)
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// cluster runs version 1 of the service in three processes, with upgrade.hold set.
type cluster struct {
	*proctest.Cluster
	t      *testing.T
	client *client.Client
	// env holds additional environment variables for processes that start later.
	env []string
}

func newCluster(t *testing.T, tables string) *cluster {
	var members []harness.Member
	var addresses []string
	for a := range slices.Chunk(porttest.Addresses(t, 12), 4) {
		members, addresses = append(members, harness.Member{Client: a[0], Peer: a[1], Admin: a[2], HTTP: a[3]}), append(addresses, a[0])
	}
	c := &cluster{t: t, Cluster: proctest.NewWith(t, proctest.Build(t, ".."), "fleet", members, "[upgrade]\nhold = true\n"+tables)}
	c.Prepare = func(cmd *exec.Cmd) { cmd.Env = append(cmd.Environ(), c.env...) }
	c.StartAll()
	c.Ready()
	c.client = must(client.Open(client.Options{Addresses: addresses, Timeout: waittest.Timeout}))
	t.Cleanup(func() { _ = c.client.Close() })
	return c
}

func (c *cluster) upgrade() {
	c.Program = proctest.Self(c.t)
	for _, n := range c.Nodes {
		c.Kill(n)
		c.Start(n)
		c.Ready()
	}
}

// post returns the status and the body of a response. An empty key is omitted.
func (c *cluster) post(url, key, body string) (int, string) {
	request := must(http.NewRequestWithContext(c.t.Context(), http.MethodPost, "http://"+url, strings.NewReader(body)))
	request.Header.Set("Content-Type", "application/json")
	if key != "" {
		request.Header.Set("Idempotency-Key", key)
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return 0, err.Error()
	}
	defer response.Body.Close()
	return response.StatusCode, string(must(io.ReadAll(response.Body)))
}

// want retries an HTTP command until the cluster is available, and checks the response's status and text.
func (c *cluster) want(command, key, body string, wantStatus int, wantText string) {
	c.t.Helper()
	var status int
	var text string
	c.Await("a response to "+command, func() bool {
		status, text = c.post(c.Nodes[0].HTTP+"/"+command, key, body)
		return status < http.StatusInternalServerError || strings.Contains(text, wantText)
	})
	if status != wantStatus || !strings.Contains(text, wantText) {
		c.t.Fatalf("%s %s: got %d %s, want %d and %s", command, body, status, text, wantStatus, wantText)
	}
}

// submit adds pending jobs, and returns the IDs of those in the pool "odd".
func (c *cluster) submit(first, count int) (odd []uint64) {
	ctx := c.t.Context()
	var waits []func() (fleet.Job, error)
	for i := first; i < first+count; i++ {
		wait := fleet.Submit.Start(ctx, c.client, fleet.Spec{Owner: "ann", Name: fmt.Sprint(i), CPU: 1, Pool: []string{"even", "odd"}[i%2]})
		waits = append(waits, func() (fleet.Job, error) { return wait(ctx) })
	}
	for _, wait := range waits {
		if j := must(wait()); j.Pool == "odd" {
			odd = append(odd, j.ID)
		}
	}
	return odd
}

func (c *cluster) listOdd() (ids []uint64, _ error) {
	for args := (PoolArgs{Pool: "odd"}); ; {
		page, err := ByPool.Call(c.t.Context(), c.client, args)
		for _, j := range page.Rows {
			ids = append(ids, j.ID)
		}
		if page.Next == "" {
			return ids, err
		}
		args.Cursor = page.Next
	}
}

func TestLeadersAreKilledDuringTheBackfill(t *testing.T) {
	fulltest.Only(t)
	for _, storage := range []string{"memory", "disk"} {
		t.Run(storage, func(t *testing.T) {
			t.Parallel()
			testBackfill(t, newCluster(t, fmt.Sprintf("[state]\nstorage = %q\n[snapshot]\nentries = 500\n", storage)))
		})
	}
}

func testBackfill(t *testing.T, c *cluster) {
	want, dir := c.submit(0, 2000), t.TempDir()
	pauses := []string{filepath.Join(dir, "700"), filepath.Join(dir, "1500")}
	c.env = []string{pauseVariable + "=" + dir}
	c.upgrade()
	if _, err := c.listOdd(); !errors.Is(err, statemachine.ErrInactive) {
		t.Fatalf("before version 2: got %v, want ErrInactive", err)
	}
	c.want("by-pool", "", "{}", http.StatusServiceUnavailable, "INACTIVE")

	for _, pause := range pauses {
		must(0, os.WriteFile(pause, nil, 0o644))
	}
	finalized := make(chan struct{})
	go func() { // the response waits for a later entry, which a pause may block
		defer close(finalized)
		for !exists(pauses[0]+".reached") && t.Context().Err() == nil {
			c.post(c.Nodes[0].Admin+"/v1/upgrade/finalize", "", "{}")
		}
	}()
	for _, pause := range pauses {
		c.Await("the backfill reaches job "+filepath.Base(pause), func() bool { return exists(pause + ".reached") })
		leader := c.AwaitLeader()
		if builds := leader.Report().Indexes; len(builds) != 1 || !builds[0].IsRunning {
			t.Errorf("the leader reports the indexes %+v, want one that is being built", builds)
		}
		c.Kill(leader)
		must(0, os.Remove(pause))
		c.Start(leader)
	}
	<-finalized
	want = append(want, c.submit(2000, 100)...)

	var got []uint64
	c.Await("the index is complete", func() bool {
		var err error
		got, err = c.listOdd()
		return err == nil
	})
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Errorf("the index has %d jobs, want %d", len(got), len(want))
	}
}

func TestErrorsOverHTTP(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	c := newCluster(t, "")
	c.want("heartbeat", "first", `"w"`, http.StatusNotFound, "NOTFOUND")
	gang := `{"jobs":[{"owner":"ann","name":"a","cpu":1}]}`
	c.want("gang", "second", gang, http.StatusConflict, "NOCAPACITY")
	c.want("register", "third", `{"name":"w","capacity":1}`, http.StatusOK, "")
	c.want("heartbeat", "first", `"w"`, http.StatusNotFound, "NOTFOUND") // this error is stored for the key; NOCAPACITY is not
	c.want("gang", "second", gang, http.StatusOK, "[1]")
	c.want("finish", "fourth", `{"id":1,"attempt":7}`, http.StatusPreconditionFailed, "STALE")
	c.want("by-owner", "", `{"owner":"bob","paging":{"cursor":"YQ"}}`, http.StatusConflict, "BADCURSOR")
}

func TestIndexWithoutAVersionIsRejected(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	c := newCluster(t, proctest.FastRejoin)
	c.AwaitVoters()
	c.submit(0, 10)
	n := c.Nodes[2]
	rejections := func() int { return strings.Count(string(must(os.ReadFile(n.Log))), "index pool, index status") }
	c.Await("the node has the jobs", func() bool {
		_, text := c.post(n.HTTP+"/by-owner", "", `{"owner":"ann"}`)
		return strings.Count(text, "ann") == 10
	})

	c.Kill(n)
	n.Program, c.env = proctest.Self(t), []string{undeclaredVariable + "=1"}
	c.Start(n)
	if code := c.Wait(n); code == 0 || rejections() == 0 {
		t.Fatalf("restart with the existing log: exit code %d, want a failure that reports the index", code)
	}

	before := rejections()
	c.Wipe(n)
	c.Start(n)
	c.Await("the empty node rejects the leader's snapshot", func() bool { return rejections() > before })
}
