package server_test

import (
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/check/typecheck"
	"github.com/connectraft/connect/internal/system/private"
	"github.com/connectraft/connect/internal/test/fulltest"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/internal/test/servertest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
)

// wantRejection checks that err contains all substrings.
func wantRejection(t *testing.T, err error, substrings ...string) {
	t.Helper()
	for _, want := range substrings {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Fatalf("got the error %v, want %q", err, want)
		}
	}
}

// applyOverride sets the variable that an error names. The test must not be parallel.
func applyOverride(t *testing.T, err error) {
	t.Helper()
	const variable = "CONNECT_ACCEPT_BINARY"
	wantRejection(t, err, "set "+variable+"=")
	_, id, _ := strings.Cut(err.Error(), variable+"=")
	t.Setenv(variable, id[:16])
}

type rackReplaced struct{ Items map[string]putReplaced }

func TestReplacedFieldIsRejected(t *testing.T) {
	onDirectory(t, func(d directory) {
		const problem = "Value was replaced by Owner, which needs the tag `json:\"value\"`"
		inState := racks[rackReplaced, putArgs](ignored[rackReplaced, putArgs]("stock"))
		inArguments := racks[rack, putReplaced](stock)

		d.runs(inState, snapshotted) // it stores no such value
		d.runs(racks[rack, putArgs](stock), sent(stock, putArgs{"a", "b"}), snapshotted, putOne, func(t *testing.T, s *server.Server) {
			for _, next := range []server.Service{inState, inArguments} {
				if rejections, err := s.Refusals(t.Context(), next); err != nil || !strings.Contains(fmt.Sprint(rejections), problem) {
					t.Errorf("the upgrade check returned %q, %v; want %q", rejections, err, problem)
				}
			}
		})
		d.rejects(inState, "in the state", problem)
		d.rejects(inArguments, `in the arguments of "put"`, problem)
	})
}

// The record must follow a change of only the tag, or the next rename would be compared with the old one.
func TestRenameAfterAnotherJSONName(t *testing.T) {
	type (
		tagged struct {
			Key   string
			Value string `json:"text"`
		}
		renamed struct{ Key, Text string }
	)
	onDirectory(t, func(d directory) {
		d.runs(racks[rack, putArgs](), putOne)
		d.runs(racks[rack, tagged]())
		d.runs(racks[rack, renamed]())
	})
}

func TestRenameIsAcceptedWithoutRecordedJSONNames(t *testing.T) {
	onDirectory(t, func(d directory) {
		d.runs(racks[rack, putArgs](), putOne)
		record, err := typecheck.Read(d.cfg.Node.Data)
		d.must(err)
		record.Program = record.RemoveJSONNames().Digest()
		line, _ := json.Marshal(record)
		d.must(os.WriteFile(d.record(), typecheck.WithChecksum(line), 0o600))

		d.runs(racks[rack, putReplaced]())
		d.rejects(racks[rack, putArgs](), "Owner was replaced by Value")
	})
}

func TestOverrideConfirmsOnlyRenames(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		d := directory{t, anyPort(t)}
		d.cfg.Members[0].HTTP = ""
		d.runs(racks[rack, putArgs](), putOne)

		_, err := d.open(racks[rack, putReplaced](), server.Options{})
		applyOverride(t, err)
		d.rejects(racks[rack, putSwapped]())
		d.runs(racks[rack, putReplaced]())
	})
}

type (
	creditRow  struct{ Credit, Debt int }
	swappedRow struct{ Debt, Credit int }
	longerRow  struct{ Credit, Debt, Limit int }

	rowBank[Row any] struct{ Rows statemachine.Map[string, Row] }
	accountArgs      struct{ Name string }
)

func openAccount[Row any](row Row) *statemachine.Command[*rowBank[Row], accountArgs, bool] {
	return statemachine.Write("open", func(s *rowBank[Row], _ statemachine.Meta, a accountArgs) (bool, error) {
		s.Rows.Set(a.Name, row)
		return true, nil
	}).Key("Name")
}

func rowService[Row any](row Row) server.Service {
	return server.Typed(func() *rowBank[Row] { return new(rowBank[Row]) }, openAccount(row))
}

// laggingMember returns a cluster whose third member is down, has no rows, and needs a snapshot of the group.
func laggingMember(t *testing.T, configure func(*config.Config), group uint64) *servertest.Cluster {
	c := servertest.Start(t, rowService(creditRow{Credit: 7}), 3, configure)
	time.Sleep(5 * time.Second) // virtual, for the shard
	c.Kill(2)
	time.Sleep(20 * time.Second) // the others stop keeping their logs for it
	for i := range 40 {
		sent(openAccount(creditRow{}), accountArgs{fmt.Sprint(i)})(t, c.Servers[0])
		time.Sleep(100 * time.Millisecond)
	}
	if first := c.Servers[0].Node().Group(group).Status().FirstIndex; first < 10 {
		t.Fatalf("the log still starts at index %d", first)
	}
	return c
}

func TestMemberChecksTheTypesOfASnapshot(t *testing.T) {
	fulltest.Only(t)
	t.Parallel()
	for _, test := range []struct {
		storage string
		shards  int
	}{{"memory", 0}, {"disk", 0}, {"memory", 1}} {
		t.Run(fmt.Sprint(test), func(t *testing.T) {
			nettest.Virtual(t, func(t *testing.T) {
				group := uint64(1 + test.shards)
				configure := func(c *config.Config) {
					c.State.Storage, c.Shards.Count, c.Snapshot.Entries = test.storage, test.shards, 4
				}
				c := laggingMember(t, configure, group)

				for range 2 { // a restart must not find the snapshot
					c.RestartWith(2, rowService(swappedRow{Credit: 7}), configure)
					time.Sleep(10 * time.Second)
					n := c.Servers[2].Node()
					wantRejection(t, n.Group(group).Ready(), "was not installed", "Credit was field 1 and is now field 2")
					if _, snapshots := private.Of(n).Storage(); len(snapshots.List(group)) > 0 && snapshots.List(group)[0].Index > 10 {
						t.Fatal("the member has stored the snapshot")
					}
					c.Kill(2)
				}

				c.RestartWith(2, rowService(longerRow{Credit: 7}), configure)
				time.Sleep(10 * time.Second)
				if g := c.Servers[2].Node().Group(group); g.Ready() != nil || g.Applied() < 40 {
					t.Fatalf("with an appended field: applied %d, error %v", g.Applied(), g.Ready())
				}
			})
		})
	}
}

func TestOverrideAcceptsASnapshot(t *testing.T) {
	nettest.Virtual(t, func(t *testing.T) {
		configure := func(c *config.Config) { c.Snapshot.Entries = 4 }
		c := laggingMember(t, configure, 1)
		c.RestartWith(2, rowService(swappedRow{}), configure)
		time.Sleep(10 * time.Second)
		applyOverride(t, c.Servers[2].Node().Group(1).Ready())

		c.Kill(2)
		c.RestartWith(2, rowService(swappedRow{}), configure)
		awaitReady(t, c.Servers[2])
	})
}
