package main

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/disktest"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/resptest"
	"github.com/connectraft/connect/internal/test/waittest"
)

// nodeConn is a connection to a node.
type nodeConn struct {
	t *testing.T
	*resptest.Conn
}

func dialNode(t *testing.T, n *proctest.Node) *nodeConn {
	t.Helper()
	conn, err := resptest.Dial(n.Client)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return &nodeConn{t, conn}
}

// exchange runs steps such as `get k = "v"`: a command and the expected prefix of its response. Either part may be omitted.
func (d *nodeConn) exchange(steps ...string) *nodeConn {
	d.t.Helper()
	for _, step := range steps {
		command, want, hasResponse := strings.Cut(step, "= ")
		if err := d.SendRaw(waittest.Timeout, command+"\r\n"); err != nil {
			d.t.Fatal(err)
		}
		if !hasResponse {
			continue
		}
		if got := show(d.t, d.In, ""); !strings.HasPrefix(got, want) {
			d.t.Fatalf("%s: got %s, want %s", command, got, want)
		}
	}
	return d
}

// startWaiting sends a blocking command, and returns when its first attempt is in the log.
func (d *nodeConn) startWaiting(n *proctest.Node, command string) *nodeConn {
	d.t.Helper()
	d.exchange(command)
	n.Await("the command waits", func() bool { return n.Report().Watchers.Count > 0 })
	return d
}

func startSteady(t *testing.T, size int) *proctest.Cluster {
	c := proctest.New(t, proctest.Self(t), size, fmt.Sprintf("[raft]\ntick = \"%v\"\n", disktest.Tick(10*time.Millisecond)))
	c.StartAll()
	c.Ready()
	return c
}

// TestDatabases exercises the databases of a new cluster. The expected responses match Redis.
func TestDatabases(t *testing.T) {
	t.Parallel()
	n := startSteady(t, 1).Nodes[0]
	d := dialNode(t, n).exchange(`config get databases = ["databases" "16"]`)
	for db := range databaseCount {
		d.exchange(fmt.Sprintf("select %d = OK", db), "get k = (nil)", fmt.Sprintf("set k %d = OK", db))
	}
	d.exchange("select 16 = (error) NOGROUP", `get k = "15"`, "flushdb = OK", "select 1 = OK", `get k = "1"`,
		"rpush l a = (integer) 1", "pexpireat l 4102444800000 = (integer) 1", "move l 1 = (error) ERR source and destination",
		"move l 16 = (error) ERR DB index is out of range", "move l x = (error) ERR value is not an integer", "move none 2 = (integer) 0",
		"move k 2 = (integer) 0", "move l 2 = (integer) 1", "exists l = (integer) 0",
		"copy k k db 1 = (error) ERR source and destination", "copy k k db 2 = (integer) 0", "copy k k db 2 replace = (integer) 1",
		"copy k k db = (error) ERR syntax", "swapdb 16 x = (error) ERR invalid second", "swapdb x 1 = (error) ERR invalid first",
		"swapdb 1 16 = (error) ERR DB index", "swapdb 1 2 = OK", "pexpiretime l = (integer) 4102444800000", `get k = "1"`,
		"multi = OK", "select 3 = QUEUED", "incr k = QUEUED", "select 0 = QUEUED", "get k = QUEUED", "select 4 = QUEUED",
		`exec = [OK (integer) 4 OK "0" OK]`, `get k = "4"`,
		"partdb 1 = OK the databases were already separate", "select 0 = OK", `get k = "0"`,
		"databases.part 1 1 = (error) ERR unknown command",
		"flushall = OK", "select 14 = OK", "dbsize = (integer) 0", "set soon x px 1 = OK")
	n.Await("the key is removed", func() bool { return afterSelect(t, n, 14, "dbsize")[0] == ":0" })

	other := dialNode(t, n)
	for _, db := range []int{0, 1, 5} {
		chosen := fmt.Sprintf("select %d = OK", db)
		for _, key := range []string{"k", `"\xff\x00db\x06k"`} { // the second is the internal name of key k in database 6
			other.exchange("select 6 = OK", "flushall = OK")
			dialNode(t, n).exchange(chosen, "watch "+key+" = OK").then(other, "set k x = OK", chosen, "set unwatched x = OK").
				exchange("multi = OK", "exec = []", "watch "+key+" = OK").then(other, "set "+key+" x = OK").
				exchange("multi = OK", "exec = (nil array)", "watch "+key+" = OK").then(other, fmt.Sprintf("swapdb %d 7 = OK", db)).
				exchange("multi = OK", "exec = (nil array)")
		}
		n.Await("no command waits", func() bool { return n.Report().Watchers.Count == 0 })
		dialNode(t, n).exchange(chosen).startWaiting(n, "blpop jobs 0").
			then(other, "select 8 = OK", "rpush jobs moved = (integer) 1", "select 9 = OK", "rpush jobs other = (integer) 1").
			then(other, fmt.Sprintf("swapdb 8 %d = OK", db)).exchange(`= ["jobs" "moved"]`)
	}
}

// then runs steps on another connection.
func (d *nodeConn) then(other *nodeConn, steps ...string) *nodeConn {
	d.t.Helper()
	other.exchange(steps...)
	return d
}

// TestGroupIDsOverlapDatabaseNumbers creates and removes groups whose IDs are database numbers, and checks that no key becomes
// unreachable. A restore must preserve what each number selects.
func TestGroupIDsOverlapDatabaseNumbers(t *testing.T) {
	t.Parallel()
	o := proctest.NewOperator(t, "../../cmd/connect")
	c := startSteady(t, 1)
	n := c.Nodes[0]
	early := dialNode(t, n).exchange("select 2 = OK", "set k two = OK")
	if code, output := o.Try("group create 2 --admin", n.Admin); code != 1 || !strings.Contains(output, "has keys") {
		t.Fatalf("creating a group with the ID of a non-empty database: exit code %d, want 1: %s", code, output)
	}
	early.exchange("move k 4 = (integer) 1")
	waiter := dialNode(t, n).exchange("select 2 = OK").startWaiting(n, "blpop jobs 0")
	o.Run("group create 2 3 --admin", n.Admin)
	waiter.exchange("= (error) ERR number 2 has gone to a group")
	afterSelect(t, n, 2, "set k group")
	early.exchange("set k lost = (error) ERR number 2 has gone to a group", "select 2 = OK", `get k = "group"`,
		"move k 0 = (error) ERR there is only one database", "select 4 = OK", "move k 2 = (error) ERR that number is a group",
		"copy k k db 2 = (error) ERR that number is a group", "swapdb 4 2 = (error) ERR that number is a group",
		`eval "redis.call('select', 2)" 0 = (error) ERR that number is a group`, "select 2 = OK",
		`eval "redis.call('select', 4)" 0 = (error) ERR there is only one database`)
	o.Run("group remove 3 --admin", n.Admin)
	dialNode(t, n).exchange("select 3 = (error) NOGROUP",
		"partdb 0 = OK the databases were already separate: no keys were moved. These numbers select groups: 2", "select 3 = OK")
	if code, output := o.Try("group create 3 --admin", n.Admin); code != 1 || !strings.Contains(output, "removed") {
		t.Fatalf("re-creating a removed group: exit code %d, want 1: %s", code, output)
	}
	dialNode(t, n).exchange("select 3 = OK", "set k three = OK")

	backup := filepath.Join(t.TempDir(), "backup")
	o.Run("backup --output", backup, "--admin", n.Admin)
	c.Kill(n)
	if output := o.Run("wal dump --data=commands", n.Dir); !strings.Contains(output, "[database 3] set k three") {
		t.Errorf("the log does not name the database:\n%s", output)
	}
	c.Wipe(n)
	c.Restore(o, backup)
	c.StartAll()
	c.Ready()
	afterSelect(t, n, 2, "get k")
	dialNode(t, n).exchange("select 2 = OK", `get k = "group"`, "select 3 = OK", `get k = "three"`, "move k 2 = (error) ERR that number",
		"select 4 = OK", `get k = "two"`, "flushall = OK", "select 2 = OK", `get k = "group"`)
}

// TestEarlyWritesKeepDatabasesSeparate sends writes to a new cluster before it has a leader. They must not make it look like a legacy
// cluster with a single database.
func TestEarlyWritesKeepDatabasesSeparate(t *testing.T) {
	t.Parallel()
	c := proctest.New(t, proctest.Self(t), 2, "[limits]\nrequest_timeout = \"1m\"\n")
	first := c.Nodes[0]
	c.Start(first)
	first.AwaitNotReady("waiting for the bootstrap")
	d := dialNode(t, first).exchange("select 1 = OK", "set k one")
	c.Start(c.Nodes[1])
	d.exchange("= OK", "select 0 = OK", "get k = (nil)")
}

// TestSelectWithoutALeader checks that no pipelined command runs after a SELECT that fails.
func TestSelectWithoutALeader(t *testing.T) {
	t.Parallel()
	c := proctest.New(t, proctest.Self(t), 2, "[limits]\nrequest_timeout = \"200ms\"\n")
	c.Start(c.Nodes[0])
	c.Nodes[0].AwaitNotReady("waiting for the bootstrap")
	d := dialNode(t, c.Nodes[0]).exchange("select 3\r\nflushdb = (error) CLUSTERDOWN")
	if rest, _ := io.ReadAll(d.In); len(rest) > 0 { // the connection may be reset
		t.Errorf("FLUSHDB = %q, want no response", rest)
	}
}

// TestPartDBRequiresAdmin checks that the write role may not separate the databases.
func TestPartDBRequiresAdmin(t *testing.T) {
	t.Parallel()
	users := filepath.Join(t.TempDir(), "users.toml")
	const user = "[[user]]\nname = %q\nrole = %[1]q\npassword = \"$pbkdf2-sha256$i=10000$c2FsdCBvZiB3ZWIuLi4uLg$" +
		"yqgHAJ+QVTXO6dIHdEVvXUznKF7kT0CmwQ6qb226MxU\"\n"
	if err := os.WriteFile(users, fmt.Appendf(fmt.Appendf(nil, user, "write"), user, "admin"), 0o600); err != nil {
		t.Fatal(err)
	}
	c := proctest.New(t, proctest.Self(t), 1, fmt.Sprintf("[access]\nusers = %q\n", users))
	c.StartAll()
	c.Ready()
	dialNode(t, c.Nodes[0]).exchange("partdb 0 = (error) NOAUTH", `auth write "pass of web" = OK`, "partdb 0 = (error) NOPERM",
		`auth admin "pass of web" = OK`, "partdb 0 = OK")
}

// TestDatabasesInSnapshots checks that a frozen state includes all databases, and that every truncated snapshot is rejected.
func TestDatabasesInSnapshots(t *testing.T) {
	s, restored := newFixedClockStore(), newFixedClockStore()
	s.SetDatabases(0xfffb)
	for _, line := range []string{"set s x", "move s 1", "hset h f 1", "expire h 100", "move h 15", "set gone x", "move gone 3", "swapdb 3 0",
		"flushdb", "swapdb 3 0"} {
		runAt(s, recorded, line)
	}
	want, write := snapshot(t, s), s.Freeze()
	restore(t, restored, s)
	runAt(s, recorded, "swapdb 0 15")
	runAt(s, recorded, "hset h f 2")
	runAt(s, recorded, "flushall")
	var frozen bytes.Buffer
	if err := write(&frozen); err != nil || !bytes.Equal(frozen.Bytes(), want) || !bytes.Equal(snapshot(t, restored), want) {
		t.Errorf("the snapshots differ: %v", err)
	}
	if restored.Databases() != 0xfffb || restored.IsEmpty(1) || !restored.NextWake().Equal(recorded.Add(100001*time.Millisecond)) {
		t.Errorf("after the restore: Databases = %x, NextWake = %v; want fffb, the expiry of h, and a key in database 1",
			restored.Databases(), restored.NextWake())
	}
	for n := range want {
		if restored.Restore(bytes.NewReader(want[:n])) == nil {
			t.Fatalf("Restore accepted a snapshot truncated to %d of %d bytes", n, len(want))
		}
	}
}
