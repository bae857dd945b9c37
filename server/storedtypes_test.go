package server_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/bbolt"

	"github.com/connectraft/connect/config"
	"github.com/connectraft/connect/internal/test/nettest"
	"github.com/connectraft/connect/server"
	"github.com/connectraft/connect/statemachine"
	"github.com/connectraft/connect/statemachine/bolt"
)

// The types of a service and of its later versions.
type (
	putArgs     struct{ Key, Value string }
	putSwapped  struct{ Value, Key string }
	putLonger   struct{ Key, Value, Owner string }
	putNumbered struct{ Key, Value int }
	putReplaced struct{ Key, Owner string }
	putRenamed  struct {
		Name string `json:"key"`
		Text string `json:"Value"`
	}

	rack        struct{ Items map[string]putArgs }
	rackSwapped struct {
		Items statemachine.Map[string, putSwapped]
	}
	rackRenamed struct {
		All statemachine.Map[string, putRenamed] `json:"items"`
	}
	rackLimited struct {
		Items map[string]putArgs
		Limit int
	}
	rackOwn struct{}
)

func (*rackOwn) Snapshot(w io.Writer) error { _, err := io.WriteString(w, "own"); return err }
func (*rackOwn) Restore(io.Reader) error    { return nil }

func ignored[S, A any](name string) *statemachine.Command[*S, A, bool] {
	return statemachine.Write(name, func(*S, statemachine.Meta, A) (bool, error) { return true, nil })
}

// racks returns a service with state S, a write "put" that takes A, a write "touch", and the commands in more.
func racks[S, A any](more ...statemachine.On[*S]) server.Service {
	return server.Typed(func() *S { return new(S) }, append(more, ignored[S, A]("put"), ignored[S, bool]("touch"))...)
}

var (
	stock = statemachine.Write("stock", func(s *rack, _ statemachine.Meta, a putArgs) (bool, error) {
		s.Items = map[string]putArgs{a.Key: a}
		return true, nil
	})
	setLimit = statemachine.Write("limit", func(s *rackLimited, _ statemachine.Meta, n int) (bool, error) {
		s.Limit = n
		return true, nil
	})
	getLimit = statemachine.Read("get", func(s *rackLimited, _ struct{}) (int, error) { return s.Limit, nil })
)

func limitedRacks(limit int) server.Service {
	return server.Typed(func() *rackLimited { return &rackLimited{Limit: limit} }, ignored[rackLimited, putArgs]("put"),
		ignored[rackLimited, bool]("touch"), setLimit, getLimit)
}

// directory is a node's data directory, on which successive versions of a service run.
type directory struct {
	*testing.T
	cfg *config.Config
}

func onDirectory(t *testing.T, test func(d directory)) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		cfg, err := config.Load(writeConfig(t, t.TempDir(), ""), config.Overrides{})
		if err != nil {
			t.Fatal(err)
		}
		test(directory{t, cfg})
	})
}

type action func(t *testing.T, s *server.Server)

// sent returns an action that calls command, and fails the test on an error.
func sent[S, A, R any](command *statemachine.Command[S, A, R], args A) action {
	return func(t *testing.T, s *server.Server) {
		t.Helper()
		if _, err := command.Call(t.Context(), s, args); err != nil {
			t.Fatal(err)
		}
	}
}

var (
	putOne  = sent(ignored[rack, putArgs]("put"), putArgs{"color", "red"})
	touched = sent(ignored[rack, bool]("touch"), true)
)

func snapshotted(t *testing.T, s *server.Server) {
	t.Helper()
	touched(t, s)
	if _, err := s.Node().Group(1).Snapshot(t.Context()); err != nil {
		t.Fatal(err)
	}
}

func hasLimit(want int) action {
	return func(t *testing.T, s *server.Server) {
		t.Helper()
		if got, err := getLimit.Call(t.Context(), s, struct{}{}); got != want || err != nil {
			t.Fatalf("the limit is %d, %v: want %d", got, err, want)
		}
	}
}

// runs starts a service, performs the actions and stops it. It returns the logged warnings and errors.
func (d directory) runs(service server.Service, actions ...action) string {
	d.Helper()
	var log bytes.Buffer
	s := serveWith(d.T, d.cfg, service, server.Options{Logger: slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))})
	awaitReady(d.T, s)
	for _, action := range actions {
		action(d.T, s)
	}
	closeServer(d, s)
	return log.String()
}

// rejects checks that a service fails to start with an error that contains all substrings, and leaves the type record unchanged.
func (d directory) rejects(service server.Service, substrings ...string) {
	d.Helper()
	before, _ := os.ReadFile(d.record())
	s, err := d.open(service, server.Options{})
	if err == nil {
		d.Fatal(errors.Join(errors.New("OpenWith succeeded, want an error"), s.Close()))
	}
	for _, want := range append(substrings, "remove "+d.record()) {
		if !strings.Contains(err.Error(), want) {
			d.Errorf("want %q in: %v", want, err)
		}
	}
	if after, _ := os.ReadFile(d.record()); !bytes.Equal(before, after) {
		d.Error("the rejected service modified the type record")
	}
}

// open is like serveWith, but returns the error.
func (d directory) open(service server.Service, o server.Options) (*server.Server, error) {
	self := d.cfg.Self()
	o.Dialer, o.PeerListener = nettest.Dialer(d.T), nettest.ListenAt(d.T, self.Peer)
	o.ClientListener, o.AdminListener = nettest.ListenAt(d.T, self.Client), nettest.ListenAt(d.T, self.Admin)
	return server.OpenWith(d.cfg, service, o)
}

func (d directory) record() string { return filepath.Join(d.cfg.Node.Data, "types") }

func (d directory) must(err error) {
	d.Helper()
	if err != nil {
		d.Fatal(err)
	}
}

func TestChangedArgumentsAreRejectedWhileInLog(t *testing.T) {
	onDirectory(t, func(d directory) {
		d.runs(racks[rack, putNumbered]()) // it has stored nothing
		d.runs(racks[rack, putArgs](), putOne)
		d.rejects(racks[rack, putSwapped](), `the arguments of "put", Key was field 1 and is now field 2`,
			"stored: struct{Key string; Value string}, this program: struct{Value string; Key string}", "of group 1")
		d.rejects(racks[rack, putNumbered](), "Key was string and is now int")
		d.rejects(racks[rack, struct{ Key string }](), "Value is missing")
		d.runs(racks[rack, putLonger](), putOne)
		d.runs(racks[rack, putRenamed]())
		d.runs(racks[rack, putArgs](), snapshotted)
		d.rejects(racks[rack, putSwapped]()) // the newest snapshot may turn out to be corrupt
		d.runs(racks[rack, putArgs](), snapshotted)
		d.runs(racks[rack, putSwapped](), sent(ignored[rack, putSwapped]("put"), putSwapped{"red", "color"}))
		d.rejects(racks[rack, putArgs](), "Value was field 1 and is now field 2")
		d.must(os.Remove(d.record()))
		d.runs(racks[rack, putArgs]())
	})
}

// To change a field's type, a service renames the old field and appends a new one with the original name.
func TestNewFieldTakesTheNameOfAnOldOne(t *testing.T) {
	type (
		before struct{ Price int }
		after  struct {
			OldPrice int
			Price    float64
		}
		instead struct {
			Price int
			Note  string
		}
	)
	onDirectory(t, func(d directory) {
		d.runs(racks[before, before](), snapshotted, sent(ignored[before, before]("put"), before{3}))
		d.runs(racks[after, after](), snapshotted)
		d.runs(racks[before, before]())
		d.runs(racks[before, before](ignored[before, bool]("other")))
		d.runs(racks[after, after]())
		d.runs(racks[before, before](), snapshotted, snapshotted)
		d.runs(racks[instead, instead]())
	})
}

func TestRemovedCommandIsRejectedUntilSnapshot(t *testing.T) {
	onDirectory(t, func(d directory) {
		d.runs(racks[rack, putArgs](stock), sent(stock, putArgs{Key: "a"}))
		d.rejects(racks[rack, putArgs](), `the command "stock" is missing (stored with struct{Key string; Value string})`)
		d.runs(racks[rack, putArgs](stock), snapshotted)
		d.runs(racks[rack, putArgs]())
		d.rejects(racks[rack, putArgs](ignored[rack, putSwapped]("stock")), `the arguments of "stock"`)
	})
}

func TestTypeCheckCoversAllGroupsAndTransactions(t *testing.T) {
	onDirectory(t, func(d directory) {
		d.runs(racks[rack, putArgs](), func(t *testing.T, s *server.Server) {
			touched(t, s)
			d.must(s.Node().CreateGroup(t.Context(), 7))
			d.must(s.Node().Group(7).CatchUp(t.Context()))
			dial(t, d.cfg).expect("select 7\r\nmulti\r\nput a b\r\nexec\r\n", "+OK", "+OK", "+QUEUED", "*1", ":1")
		})
		d.rejects(server.Typed(func() *rack { return new(rack) }, ignored[rack, putSwapped]("put"),
			statemachine.Write("touch", func(*rack, statemachine.Meta, bool) (bool, error) {
				d.Error("group 1 has started before group 7 was checked")
				return true, nil
			})), "of group 7")
	})
}

func TestChangedStateIsRejectedWhileInSnapshot(t *testing.T) {
	onDirectory(t, func(d directory) {
		d.runs(racks[rackSwapped, putArgs](), snapshotted)
		d.runs(racks[rack, putArgs](stock), sent(stock, putArgs{"a", "b"}), snapshotted) // the map was empty
		d.rejects(racks[rackSwapped, putArgs](), "in the state, server_test.putArgs.Key was field 1", "found in snapshot")
		d.rejects(racks[rackOwn, putArgs](), "(with Snapshot)")
		d.runs(racks[rackRenamed, putArgs]())
	})
}

func TestStateWithItsOwnSnapshots(t *testing.T) {
	onDirectory(t, func(d directory) {
		d.runs(racks[rackOwn, putArgs](), snapshotted, putOne)
		d.rejects(racks[rack, putArgs](), "was *server_test.rackOwn (with Snapshot)")
		d.rejects(racks[rackOwn, putSwapped]())
		d.runs(racks[rackOwn, putLonger]())
	})
}

func onDiskWith[A any](name string) server.Service {
	return server.OnDisk(bolt.Buckets("b"), statemachine.Write(name, func(*bbolt.Tx, statemachine.Meta, A) (bool, error) { return true, nil }))
}

func TestStoredArgumentsOfAStateOnDisk(t *testing.T) {
	onDirectory(t, func(d directory) {
		d.runs(onDiskWith[putArgs]("put"), putOne)
		d.rejects(onDiskWith[putSwapped]("put"), "connect snapshot does not truncate")
		d.runs(onDiskWith[putArgs]("other")) // the state has the command, so it is not replayed
	})
}

func TestUnsetFieldAllowsRollback(t *testing.T) {
	onDirectory(t, func(d directory) {
		old := racks[rack, putArgs]()
		d.runs(old, snapshotted)
		d.runs(limitedRacks(6))
		d.runs(old) // no snapshot has had the field, so it may come back with any initial value
		d.runs(limitedRacks(5), snapshotted)
		d.runs(old)
		d.runs(old)
		d.rejects(limitedRacks(7), "Limit was removed, and its position is now reused with a different initial value")
		d.runs(limitedRacks(5), hasLimit(5), sent(setLimit, 0), snapshotted)
		d.rejects(old, "in the state, Limit is missing") // zero is not its initial value
		d.runs(limitedRacks(5), hasLimit(0), sent(setLimit, 5), snapshotted)
		d.runs(limitedRacks(7), hasLimit(5))
		d.rejects(old, "Limit is missing") // 5 is not the initial value any more
		d.runs(limitedRacks(5))
		d.runs(old, snapshotted, snapshotted)
		d.runs(limitedRacks(7), hasLimit(7)) // nothing stored has the field any more
	})
}

// A member that was rolled back receives a snapshot from one that was not.
func TestUnsetFieldInTheSnapshotOfAPeer(t *testing.T) {
	for _, limit := range []int{5, 0} {
		t.Run(fmt.Sprint(limit), func(t *testing.T) {
			t.Parallel()
			nettest.Virtual(t, func(t *testing.T) {
				servers, configs := openThreeOf(t, func() server.Service { return limitedRacks(5) })
				closeServer(t, servers[2])
				time.Sleep(20 * time.Second) // virtual time; the others stop keeping their logs for it
				sent(setLimit, limit)(t, servers[0])
				for _, s := range []int{0, 1, 0, 1} {
					snapshotted(t, servers[s])
				}
				time.Sleep(time.Second)
				rolledBack := serve(t, configs[2], func() server.Service { return racks[rack, putArgs]() })
				time.Sleep(10 * time.Second)
				if err := rolledBack.Node().Group(1).Ready(); limit == 0 {
					if err == nil || !strings.Contains(err.Error(), "the data sets a field") {
						t.Fatalf("old version: Ready = %v, want an error about the set field", err)
					}
				} else {
					awaitReady(t, rolledBack)
					snapshotted(t, rolledBack)
				}
				closeServer(t, rolledBack)
				upgraded := serve(t, configs[2], func() server.Service { return limitedRacks(5) })
				awaitReady(t, upgraded)
				hasLimit(limit)(t, upgraded)
			})
		})
	}
}

// Directories of earlier releases have no type record.
func TestWrongBinaryOnOlderDataDoesNotLockOutCorrectBinary(t *testing.T) {
	onDirectory(t, func(d directory) {
		d.runs(racks[rack, putArgs](), putOne)
		d.must(os.Remove(d.record()))
		d.runs(racks[rack, putSwapped](), touched)
		if log := d.runs(racks[rack, putArgs](), putOne); !strings.Contains(log, "cannot determine which of them wrote the data") {
			d.Errorf("no warning in: %s", log)
		}
		d.rejects(racks[rack, putSwapped]())
	})
}

// An earlier release ignores the type record, and leaves it stale.
func TestStaleTypeRecordAfterOlderRelease(t *testing.T) {
	onDirectory(t, func(d directory) {
		d.runs(racks[rack, putNumbered]())
		stale, err := os.ReadFile(d.record())
		d.must(err)
		d.runs(racks[rack, putArgs](), putOne)
		d.must(os.WriteFile(d.record(), stale, 0o600))
		d.runs(racks[rack, putArgs]())
		d.rejects(racks[rack, putSwapped]())
	})
}

func TestCorruptTypeRecord(t *testing.T) {
	onDirectory(t, func(d directory) {
		d.runs(limitedRacks(5), sent(setLimit, 3))
		record, err := os.ReadFile(d.record())
		d.must(err)
		d.must(os.WriteFile(d.record(), bytes.Replace(record, []byte("Limit"), []byte("Lim1t"), 1), 0o600))
		if log := d.runs(limitedRacks(5), hasLimit(3), snapshotted); !strings.Contains(log, "is corrupted") {
			d.Errorf("no message in: %s", log)
		}
		d.rejects(racks[rack, putArgs](), "Limit is missing")
	})
}

func TestUnwritableTypeRecord(t *testing.T) {
	onDirectory(t, func(d directory) {
		d.runs(racks[rack, putSwapped]())
		d.must(os.MkdirAll(filepath.Join(d.record()+".new", "in the way"), 0o700))
		if log := d.runs(racks[rack, putArgs](), putOne); !strings.Contains(log, "failed to record") {
			d.Errorf("no warning in: %s", log)
		}
		d.runs(racks[rack, putArgs]()) // the stale record must not cause a rejection
	})
}

// Nodes announce their commands in a message of at most 256 KiB. The stored types must not be part of it.
func TestLargeStoredTypesDoNotBlockWrites(t *testing.T) {
	t.Parallel()
	type wordy struct {
		TheFirstFieldHasALongName, TheSecondFieldHasALongName putArgs
		TheThirdFieldHasALongName                             map[putRenamed][]putLonger
	}
	var many []statemachine.On[*rack]
	for i := range 500 {
		many = append(many, ignored[rack, wordy](fmt.Sprint("write", i)))
	}
	nettest.Virtual(t, func(t *testing.T) {
		servers, configs := openThreeOf(t, func() server.Service { return racks[rack, putArgs](many...) })
		if info, err := os.Stat(directory{t, configs[0]}.record()); err != nil || info.Size() < 256<<10 {
			t.Fatalf("the record is not large: %v", err)
		}
		for _, s := range servers {
			putOne(t, s)
		}
	})
}

// The upgrade check requires a snapshot if the state's type changes, because the running binary may write its first snapshot between the
// check and the upgrade.
func TestUpgradeCheckDoesNotPassAStateThatIsOnlyInMemory(t *testing.T) {
	onDirectory(t, func(d directory) {
		next := racks[rackSwapped, putArgs](ignored[rackSwapped, putArgs]("stock"))
		d.runs(racks[rack, putArgs](stock), func(t *testing.T, s *server.Server) {
			if rejections, err := s.Refusals(t.Context(), next); rejections != nil || err != nil {
				t.Errorf("without a write: %q, %v", rejections, err)
			}
			sent(stock, putArgs{"color", "red"})(t, s)
			if _, err := s.Refusals(t.Context(), next); err == nil || !strings.Contains(err.Error(), "run connect snapshot") {
				t.Errorf("without a snapshot: %v", err)
			}
			snapshotted(t, s)
			if rejections, err := s.Refusals(t.Context(), next); len(rejections) == 0 || err != nil {
				t.Errorf("with a snapshot: %q, %v", rejections, err)
			}
		})
	})
}

// The snapshots are corrupted while the node runs, so the upgrade check is the first to detect it.
func TestUpgradeCheckFailsOnCorruptSnapshots(t *testing.T) {
	for name, next := range map[string]server.Service{
		"the same types": racks[rack, putArgs](stock),
		"another state":  racks[rackSwapped, putArgs](ignored[rackSwapped, putArgs]("stock")),
	} {
		t.Run(name, func(t *testing.T) {
			onDirectory(t, func(d directory) {
				d.runs(racks[rack, putArgs](stock), sent(stock, putArgs{"color", "red"}), snapshotted, snapshotted,
					func(t *testing.T, s *server.Server) {
						// A complete log needs no snapshot, and it is truncated only after the second one has been written.
						await(t, "the log is truncated", func() bool { return s.Node().Group(1).Status().FirstIndex > 2 })
						files, err := filepath.Glob(filepath.Join(d.cfg.Node.Data, "snap", "*.snap"))
						d.must(err)
						for _, file := range files {
							content, err := os.ReadFile(file)
							d.must(err)
							d.must(os.WriteFile(file, bytes.ReplaceAll(content, []byte("color"), []byte("colon")), 0o600))
						}
						for range 3 { // a snapshot that was found corrupt is no longer listed
							if rejections, err := s.Refusals(t.Context(), next); err == nil || !strings.Contains(err.Error(), "connect snapshot") {
								t.Errorf("on corrupt snapshots: %q, %v", rejections, err)
							}
						}
						snapshotted(t, s)
						if _, err := s.Refusals(t.Context(), next); err != nil {
							t.Errorf("after a new snapshot: %v", err)
						}
					})
			})
		})
	}
}

// A Waker must still be woken without client traffic after a rollback to a version that lacks a state field.
func TestWakerRunsAfterRollback(t *testing.T) {
	type newerLeases struct {
		Until time.Time
		Ended int
		Limit int
	}
	onDirectory(t, func(d directory) {
		take := statemachine.Write("take", (*leases).take)
		d.runs(racks[newerLeases, putArgs](), snapshotted)
		d.runs(racks[leases, putArgs](take), sent(take, time.Hour), func(t *testing.T, s *server.Server) {
			if !s.WaitsToWake(1) {
				t.Error("no alarm is set for the end of the lease")
			}
		})
	})
}

// bbolt.BucketStats stands for a struct of another project, whose update has moved a field.
func TestCopyOfAnotherModulesStructOpensTheData(t *testing.T) {
	type (
		earlier struct{ KeyN, Depth int }
		copied  earlier
	)
	const advice = `bbolt.BucketStats belongs to another module. If you cannot edit it, see "Store only structs that you own"`
	onDirectory(t, func(d directory) {
		old, put, _ := statsService[earlier]()
		updated, _, _ := statsService[bbolt.BucketStats]()
		d.runs(old, sent(put, earlier{1, 2}))
		d.rejects(updated, `the arguments of "put"`, advice)
		d.runs(old, snapshotted, snapshotted)
		d.rejects(updated, "in the state", advice)
		d.runs(old, sent(put, earlier{3, 4}), func(t *testing.T, s *server.Server) {
			if check, err := s.CheckUpgrade(t.Context(), updated); err != nil || !strings.HasPrefix(check.Advice, advice) {
				t.Errorf("the upgrade check returned %+v, %v; want the advice %q", check, err, advice)
			}
		})

		fixed, _, list := statsService[copied]()
		d.runs(fixed, func(t *testing.T, s *server.Server) {
			if got, err := list.Call(t.Context(), s, true); err != nil || !slices.Equal(got, []copied{{1, 2}, {3, 4}}) {
				t.Errorf("got %v, %v; want the rows of the snapshot and of the log", got, err)
			}
		})
	})
}

type statsState[V any] struct{ Rows []V }

func statsService[V any]() (server.Service, *statemachine.Command[*statsState[V], V, bool], *statemachine.Command[*statsState[V], bool, []V]) {
	put := statemachine.Write("put", func(s *statsState[V], _ statemachine.Meta, row V) (bool, error) {
		s.Rows = append(s.Rows, row)
		return true, nil
	})
	list := statemachine.Read("list", func(s *statsState[V], _ bool) ([]V, error) { return s.Rows, nil })
	return server.Typed(func() *statsState[V] { return new(statsState[V]) }, put, list, ignored[statsState[V], bool]("touch")), put, list
}
