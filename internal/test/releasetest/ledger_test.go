package releasetest_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/releasetest"
	"github.com/connectraft/connect/internal/test/torture/everything/testdata/ledger"
	"github.com/connectraft/connect/server"
)

// The archives depend on these values, and on the functions storage and receipt.
const (
	firstLedger      = "0.5" // the release that added TestEverything
	shards           = 4
	timerDelay       = time.Hour // of the timers that are pending in a recording
	fullBackup       = "full.backup"
	continuousBackup = "continuous"
)

var shardsTable = fmt.Sprintf("[shards]\ncount = %d\n", shards)

// accounts cover all shards.
var accounts = []string{"a", "b", "c", "d", "e", "f", "g", "h"}

// storage returns the state.storage of a member.
func storage(id uint64) string {
	if id == 2 {
		return "memory"
	}
	return "disk"
}

// receipt returns the result of the effect with the given key.
func receipt(key string) string { return "receipt of " + key }

type ledgerRecording = releasetest.Recording[ledgerResponses]

// ledgerResponses holds the responses of a release's ledger.
type ledgerResponses struct {
	Reads    []exchange     `json:"reads"`  // of the final state
	Writes   []exchange     `json:"writes"` // with idempotency keys
	Sessions []sessionWrite `json:"sessions"`
}

type exchange struct {
	Request  request  `json:"request"`
	Response response `json:"response"`
}

type sessionWrite struct {
	User  string `json:"user"`
	Frame []byte `json:"frame"`
	Reply reply  `json:"reply"`
}

func ledgerReleases(t *testing.T) []releasetest.Release {
	all := releasetest.List(t, root)
	return all[indexOf(all, firstLedger):]
}

// TestLedgerOfEveryRelease opens the data directories of each release, and restores both of its
// backups. Reads and retries must get that release's responses, and pending work must complete once.
func TestLedgerOfEveryRelease(t *testing.T) {
	connect, users := proctest.Build(t, root+"/cmd/connect"), writeUsers(t)
	for _, release := range ledgerReleases(t) {
		t.Run(release.Version, func(t *testing.T) {
			releasetest.OnlyIfFull(t, release, ledgerReleases(t))
			archive := releasetest.Archive(root, "ledger", release.Version)
			recording := releasetest.Unpack[ledgerResponses](t, archive)
			t.Run("directories", func(t *testing.T) { checkLedger(t, recording, users, false) })

			for _, backup := range []string{fullBackup, continuousBackup} {
				t.Run(backup, func(t *testing.T) {
					restored := recording
					restored.Dir = restore(t, connect, filepath.Join(recording.Dir, backup))
					checkLedger(t, restored, users, true)
				})
			}
		})
	}
}

// restore runs connect restore, and returns a directory with the layout of a recording.
func restore(t *testing.T, connect, backup string) (dir string) {
	dir = t.TempDir()
	file := newCluster(t, "", dir, shardsTable, false).Config
	data := filepath.Dir(releasetest.DataDir(dir, 1))
	operator := proctest.Operator{T: t, Binary: connect}
	operator.Run("restore", backup, "--config", file, "--data", data)
	return dir
}

func checkLedger(t *testing.T, recording ledgerRecording, users string, isRestored bool) {
	receiver, recorded := installReceiver(t), recording.Responses
	nettest.Virtual(t, func(t *testing.T) {
		addresses := []string{nettest.Address(t), nettest.Address(t), nettest.Address(t)} // for HTTP
		c := recording.Start(t, server.Typed(ledger.New, ledger.Version2()...), func(cfg *config.Config) {
			cfg.Shards.Count, cfg.Access.Users, cfg.State.Storage = shards, users, storage(cfg.Node.ID)
			for i := range cfg.Members {
				cfg.Members[i].HTTP = addresses[i]
			}
		})

		// The reads follow the retries, so they also show a retry that was applied again.
		requireResponses(t, addresses[0], recorded.Writes)
		requireReplies(t, c, recorded.Sessions)
		for _, address := range addresses {
			requireResponses(t, address, recorded.Reads)
		}
		if isRestored {
			resume := request{User: "operator", Path: "/v1/effects/resume", Body: "{}"}
			done := response{http.StatusOK, `{"done":true}`}
			requireResponses(t, c.Members[0].Admin, []exchange{{resume, done}})
		} else {
			c.Rejoin(2)
			requireResponses(t, addresses[2], recorded.Reads)
		}

		before := readPending(t, addresses[0])
		if before.Deadlines == 0 || before.Notices == 0 || before.Queued == 0 {
			t.Fatalf("the recording lacks pending work: %+v", before)
		}
		receiver.isUp.Store(true)
		awaitPending(t, addresses[0], pending{Deadlines: before.Deadlines})
		c.RestartAfter(timerDelay)
		awaitPending(t, addresses[0], pending{})
		for _, address := range addresses {
			requireCompleted(t, address)
		}
	})
}

func requireResponses(t *testing.T, address string, recorded []exchange) {
	t.Helper()
	if len(recorded) == 0 {
		t.Fatal("the recording has no responses")
	}
	for _, e := range recorded {
		if got := mustPost(t, address, e.Request); !got.matches(e.Response) {
			t.Fatalf("%+v at %s:\ngot  %+v\nwant %+v", e.Request, address, got, e.Response)
		}
	}
}

func requireReplies(t *testing.T, c *releasetest.Cluster, recorded []sessionWrite) {
	t.Helper()
	if len(recorded) == 0 {
		t.Fatal("the recording has no sessions")
	}
	addresses := []string{c.Members[0].Client, c.Members[1].Client, c.Members[2].Client}
	for i, write := range recorded {
		if got := mustSend(t, addresses, write.User, write.Frame); !reflect.DeepEqual(got, write.Reply) {
			t.Fatalf("retry %d in a session, by %s: got %+v, want %+v", i, write.User, got, write.Reply)
		}
	}
}

// requireCompleted checks that each write, timer and effect has run once, and that each effect had
// the key that the state has stored.
func requireCompleted(t *testing.T, address string) {
	t.Helper()
	type entry struct {
		Applied, Fired, Results int
		EffectKey, Receipt      string
	}
	for _, entries := range readShards[map[string]entry](t, address, "/entries") {
		for id, e := range entries {
			if want := (entry{1, 1, 1, e.EffectKey, receipt(e.EffectKey)}); e != want {
				t.Fatalf("entry %s: got %+v, want %+v", id, e, want)
			}
		}
	}
	for _, dispatches := range readShards[map[string]ledger.Dispatch](t, address, "/dispatches") {
		for id, d := range dispatches {
			if d.Results != 1 || d.Receipt != receipt(d.Key) {
				t.Fatalf("the ordered effect of %s: got %+v, want one result for its key", id, d)
			}
		}
	}
}

// pending counts the timers, and the items of both outboxes, in all shards.
type pending struct{ Deadlines, Notices, Queued int }

func readPending(t *testing.T, address string) (sum pending) {
	t.Helper()
	for _, sizes := range readShards[ledger.Sizes](t, address, "/size") {
		sum.Deadlines += sizes.Deadlines
		sum.Notices += sizes.Notices
	}
	for _, count := range readShards[int](t, address, "/queued") {
		sum.Queued += count
	}
	return sum
}

func awaitPending(t *testing.T, address string, want pending) {
	t.Helper()
	releasetest.Retry(t, func() error {
		if got := readPending(t, address); got != want {
			return fmt.Errorf("pending: got %+v, want %+v", got, want)
		}
		return nil
	})
}

// readShards returns each shard's response to a read without arguments.
func readShards[R any](t *testing.T, address, path string) (responses []R) {
	t.Helper()
	got := mustPost(t, address, request{User: "ann", Path: path, Body: "{}"})
	if err := json.Unmarshal([]byte(got.Body), &responses); err != nil || len(responses) != shards {
		t.Fatalf("%s: got %+v, want %d responses: %v", path, got, shards, err)
	}
	return responses
}

// receiver responds to the ledger's effects without a socket, which would stop the virtual clock.
type receiver struct{ isUp atomic.Bool }

// installReceiver replaces the transport that the effects use, until the test ends.
func installReceiver(t *testing.T) *receiver {
	r, original := new(receiver), http.DefaultTransport
	http.DefaultTransport = r
	t.Cleanup(func() { http.DefaultTransport = original })
	return r
}

func (r *receiver) RoundTrip(request *http.Request) (*http.Response, error) {
	if !r.isUp.Load() {
		return nil, errors.New("the receiver is down")
	}
	body := strings.NewReader(receipt(request.URL.Query().Get("key")))
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(body)}, nil
}

func password(user string) string { return "the-password-of-" + user }
func token(user string) string    { return "the-bearer-token-of-" + user }

// writeUsers writes the users file, and returns its path. It also sets the token with which the nodes
// and the command line log in.
func writeUsers(t *testing.T) string {
	var file strings.Builder
	for user, role := range map[string]string{"ann": "write", "bob": "write", "operator": "admin"} {
		variable := "LEDGER_" + strings.ToUpper(user)
		t.Setenv(variable+"_PASSWORD", password(user))
		t.Setenv(variable+"_TOKEN", token(user))
		fmt.Fprintf(&file, "[[user]]\nname = %q\nrole = %q\nroles = [%q]\n", user, role, ledger.Role)
		fmt.Fprintf(&file, "password = \"env:%s_PASSWORD\"\ntoken = \"env:%[1]s_TOKEN\"\n", variable)
	}
	t.Setenv("CONNECT_TOKEN", token("operator"))

	path := filepath.Join(t.TempDir(), "users.toml")
	must(t, os.WriteFile(path, []byte(file.String()), 0o600))
	return path
}
