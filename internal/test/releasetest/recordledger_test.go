package releasetest_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/protocol/wire"
	"github.com/connectraft/connect/internal/test/harness"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/releasetest"
	"github.com/connectraft/connect/internal/test/torture/everything/testdata/ledger"
	"github.com/connectraft/connect/statemachine"
)

const ledgerPackage = "internal/test/torture/everything/testdata/ledger"

// recorder fills the ledger of one release.
type recorder struct {
	t         *testing.T
	cluster   *proctest.Cluster
	operator  *proctest.Operator
	flags     string // with which the command line reaches the cluster
	responses *ledgerResponses
	rounds    int
}

// recordLedger records the service of TestEverything, as the release has it, and its backups.
func recordLedger(t *testing.T, release releasetest.Release, archive string) {
	source := releasetest.Checkout(t, root, release.Commit)
	if release.Version == firstLedger {
		adaptFirstLedger(t, filepath.Join(source, ledgerPackage))
	}
	recording := ledgerRecording{Dir: t.TempDir()}
	r := &recorder{t: t, responses: &recording.Responses}
	r.operator = &proctest.Operator{T: t, Binary: releasetest.Build(t, source, "./cmd/connect")}
	r.start(releasetest.Build(t, source, "./"+ledgerPackage+"/v2"), recording.Dir)

	// The first round is in snapshots and in the continuous backup's first file, the others in logs.
	r.writeRound()
	r.connect("snapshot --all-groups 1 2 3")
	stream := filepath.Join(recording.Dir, continuousBackup)
	follower := r.follow(stream)
	r.awaitBackup(stream)
	r.writeRound()
	r.cluster.Kill(r.cluster.Nodes[2])
	r.writeRound()

	r.recordReads()
	r.connect("backup --output " + filepath.Join(recording.Dir, fullBackup))
	r.awaitBackup(stream)
	follower.Kill()
	harness.Kill(r.cluster.Nodes...)
	recording.Time = time.Now().UTC()
	recording.Pack(t, archive)
}

// adaptFirstLedger makes the later ledgers compatible changes of the first. They have a field in the
// middle of the state, store the account of a dispatch, and have another version 2.
func adaptFirstLedger(t *testing.T, dir string) {
	slowLoad, err := os.ReadFile(filepath.Join(root, ledgerPackage, "slowload.go"))
	must(t, err)
	must(t, os.WriteFile(filepath.Join(dir, "slowload.go"), slowLoad, 0o600))

	path := filepath.Join(dir, "upgraded.go")
	source, err := os.ReadFile(path)
	must(t, err)
	edits := strings.NewReplacer(
		"statemachine.Map[int, []byte]\n", "statemachine.Map[int, []byte]\nSlow SlowLoad\n",
		"Results      int\n", "Results int\nAccount string\n",
		"s.Queue.Add(m, a)}", "s.Queue.Add(m, a), Account: a.Account}",
		", statemachine.Upgrade[*State](2, nil)", "")
	must(t, os.WriteFile(path, []byte(edits.Replace(string(source))), 0o600))
}

// start starts the members, and a receiver that rejects the effects of stuck entries.
func (r *recorder) start(binary, dir string) {
	t := r.t
	receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, request *http.Request) {
		if strings.HasPrefix(request.FormValue("id"), "stuck") {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		_, _ = io.WriteString(w, receipt(request.FormValue("key"))) // the node may have been killed
	}))
	t.Cleanup(receiver.Close)
	t.Setenv(ledger.ReceiverVariable, receiver.URL)

	settings := shardsTable + fmt.Sprintf("[access]\nusers = %q\n", writeUsers(t))
	r.cluster = newCluster(t, binary, dir, settings, true)
	var addresses []string
	for _, n := range r.cluster.Nodes {
		t.Setenv("CONNECT_STATE_STORAGE", storage(n.ID))
		r.cluster.Start(n)
		addresses = append(addresses, n.Admin)
	}
	r.flags = "--admin " + strings.Join(addresses, ",")
	r.cluster.Ready()
	r.connect("status --settled")
}

// connect repeats a command of the release's command line until it succeeds.
func (r *recorder) connect(command string) {
	r.t.Helper()
	releasetest.Retry(r.t, func() error {
		if code, output := r.operator.Try(command, r.flags); code != 0 {
			return fmt.Errorf("connect %s: exit code %d\n%s", command, code, output)
		}
		return nil
	})
}

// follow starts a continuous backup.
func (r *recorder) follow(dir string) *harness.Process {
	command := exec.Command(r.operator.Binary, proctest.Words("backup --follow "+dir+" "+r.flags)...)
	process, err := harness.Start(command, filepath.Join(r.t.ArtifactDir(), "backup.log"), nil)
	must(r.t, err)
	r.t.Cleanup(process.Kill)
	return process
}

// awaitBackup waits until the continuous backup has all writes up to now.
func (r *recorder) awaitBackup(dir string) {
	now := time.Now()
	r.cluster.Await("the backup is current", func() bool {
		var verified struct {
			AsOf time.Time `json:"as_of"`
		}
		code, output := r.operator.Try("backup verify --json", dir)
		return code == 0 && json.Unmarshal([]byte(output), &verified) == nil && verified.AsOf.After(now)
	})
}

// writeRound publishes three entries for each account: one that completes, one whose effects stay
// pending, and one whose timer stays pending. It also writes in a new session.
func (r *recorder) writeRound() {
	r.rounds++
	for _, account := range accounts {
		id := fmt.Sprint("-", account, r.rounds)
		write := func(user, path, key, body string) exchange {
			return r.exchange(request{User: user, Path: path, Key: key + id, Body: body})
		}
		entry := func(kind string, delay time.Duration) string {
			return fmt.Sprintf(`{"account":%q,"id":%q,"delay":"%v"}`, account, kind+id, delay)
		}

		// The users choose the same key. The stuck effects of one do not delay those of the other.
		r.responses.Writes = append(r.responses.Writes,
			write("ann", "/publish", "shared", entry("done", 0)),
			write("bob", "/publish", "shared", entry("stuck", 0)),
			write("ann", "/publish", "own", entry("later", timerDelay)))
		r.addIfKnown(&r.responses.Writes, write("ann", "/revoke", "revoke", entry("revoked", 0)))
		note := fmt.Sprintf(`{"account":%q,"doc":{"round":%d}}`, account, r.rounds)
		r.addIfKnown(&r.responses.Writes, write("ann", "/annotate", "note", note))
	}

	args := ledger.AppendArgs{Account: accounts[r.rounds], ID: fmt.Sprint("session-", r.rounds)}
	_, err := ledger.Append.Call(r.t.Context(), r, args)
	must(r.t, err)

	each := r.rounds * len(accounts)
	awaitPending(r.t, r.cluster.Nodes[0].HTTP, pending{Deadlines: each, Notices: each, Queued: each})
}

// Call implements statemachine.Caller. It sends a write in a new session of ann, and then repeats
// it as bob, who does not own that session. It tries each shard until one accepts the key.
func (r *recorder) Call(_ context.Context, write statemachine.Request) ([]byte, error) {
	addresses := []string{r.cluster.Nodes[0].Client, r.cluster.Nodes[1].Client, r.cluster.Nodes[2].Client}
	for shard := range uint64(shards) {
		f := wire.Frame{ID: 1, Kind: wire.OpenSession, Request: wire.Request{Group: shard + 2}}
		opened := mustSend(r.t, addresses, "ann", wire.AppendFrame(nil, f))
		session, isOpen := wire.ParseSession(opened.Payload)
		if !isOpen {
			return nil, fmt.Errorf("open a session in group %d: %v", f.Group, opened.Status)
		}

		f.Kind, f.Session, f.Sequence, f.Payload = wire.Write, session, 1, write.Command
		frame := wire.AppendFrame(nil, f)
		if got := mustSend(r.t, addresses, "ann", frame); got.Status == wire.OK {
			r.responses.Sessions = append(r.responses.Sessions,
				sessionWrite{"ann", frame, got},
				sessionWrite{"bob", frame, mustSend(r.t, addresses, "bob", frame)})
			return got.Payload, nil
		}
	}
	return nil, fmt.Errorf("no shard accepts the write %q", write.Command)
}

// recordReads reads the entire state.
func (r *recorder) recordReads() {
	read := func(path, body string) exchange {
		return r.exchange(request{User: "ann", Path: path, Body: body})
	}
	reads := &r.responses.Reads
	for _, path := range []string{"/entries", "/dispatches", "/size", "/queued"} {
		*reads = append(*reads, read(path, "{}"))
	}
	for _, account := range accounts {
		key := fmt.Sprintf("%q", account)
		*reads = append(*reads, read("/count", key), read("/feed", `{"topic":`+key+`}`))
		r.addIfKnown(reads, read("/indexed", key))
		r.addIfKnown(reads, read("/note", key))
	}

	for _, e := range append(*reads, r.responses.Writes...) {
		if e.Response.Status != http.StatusOK && !strings.Contains(e.Response.Body, "REVOKED") {
			r.t.Fatalf("a request has failed: %+v", e)
		}
	}
}

func (r *recorder) exchange(sent request) exchange {
	return exchange{sent, mustPost(r.t, r.cluster.Nodes[0].HTTP, sent)}
}

// addIfKnown adds an exchange to a list, unless the release's ledger lacks its command.
func (r *recorder) addIfKnown(list *[]exchange, e exchange) {
	if e.Response.Status != http.StatusNotFound {
		*list = append(*list, e)
	}
}
