package main

import (
	"compress/gzip"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/harness"
	"github.com/connectraft/connect/internal/test/porttest"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/resptest"
	"github.com/connectraft/connect/internal/test/waittest"
)

// TestFirstRelease starts a node on data from the first release: a snapshot and the log after it. The log contains commands that the
// first release rejected, but that are valid today.
func TestFirstRelease(t *testing.T) {
	t.Parallel()
	addresses := porttest.Addresses(t, 3)
	c := proctest.NewWith(t, proctest.Self(t), "first",
		[]harness.Member{{Client: addresses[0], Peer: addresses[1], Admin: addresses[2]}}, "")
	node := c.Nodes[0]
	files, err := filepath.Glob("testdata/first/*.gz")
	if err != nil || len(files) == 0 {
		t.Fatal("no data", err)
	}
	for _, file := range files {
		name := strings.TrimSuffix(strings.Replace(filepath.Base(file), "_", "/", 1), ".gz")
		unpack(t, file, filepath.Join(node.Dir, name))
	}
	c.StartAll()
	c.Ready()
	conn, err := resptest.Dial(node.Client)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(waittest.Timeout)); err != nil {
		t.Fatal(err)
	}
	responses := conn.In
	for _, q := range []struct{ command, want string }{
		{"get plain", `"value"`},
		{"get n", `"42"`}, // SET n 7 EX 100 was rejected
		{"ttl n", "(integer) -1"},
		{"get fresh", "(nil)"},
		{"get empty", `""`},
		{"mget hits key:1 key:3", `["12" "value:1" (nil)]`},
		{"dbsize", "(integer) 33"},
		{"incr hits", "(integer) 13"},
	} {
		if _, err := io.WriteString(conn, q.command+"\r\n"); err != nil {
			t.Fatal(err)
		}
		if got := show(t, responses, ""); got != q.want {
			t.Errorf("%s: got %s, want %s", q.command, got, q.want)
		}
	}
	separateDatabases(t, node)
}

// separateDatabases runs PARTDB on a legacy cluster while clients are connected.
func separateDatabases(t *testing.T, n *proctest.Node) {
	t.Helper()
	zero := dialNode(t, n).exchange(`config get databases = ["databases" "1"]`, "select 2 = (error) NOGROUP",
		"move n 1 = (error) ERR there is only one database", "copy n m db 1 = (error) ERR syntax",
		`eval "redis.call('select', 3)" 0 = (error) ERR there is only one database`)
	one := dialNode(t, n).exchange("select 1 = OK", "watch n = OK").then(zero, "incr hits = (integer) 14").
		exchange("multi = OK", "get n = QUEUED", `exec = ["42"]`, "watch n = OK").then(zero, "incr n = (integer) 43").
		exchange("multi = OK", "exec = (nil array)", "watch none = OK")
	waiter := dialNode(t, n).exchange("select 1 = OK").startWaiting(n, "blpop jobs 0")
	zero.exchange("partdb 2 = (error) ERR want 0 or 1", "partdb 1 = OK the databases are now separate: the keys are in database 1",
		"dbsize = (integer) 0", "rpush jobs wrong = (integer) 1", "select 2 = OK")
	one.exchange("multi = OK", "exec = (nil array)", "incr n = (integer) 44", "rpush jobs right = (integer) 1")
	waiter.exchange(`= ["jobs" "right"]`)
}

// unpack decompresses a file into the data directory. It restores the trailing zeros of WAL segments, which are not stored.
func unpack(t *testing.T, from, to string) {
	t.Helper()
	packed, err := os.Open(from)
	if err != nil {
		t.Fatal(err)
	}
	defer packed.Close()
	in, err := gzip.NewReader(packed)
	if err != nil {
		t.Fatal(err)
	}
	content, err := io.ReadAll(in)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.MkdirAll(filepath.Dir(to), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(to, content, 0o600); err != nil {
		t.Fatal(err)
	}
	if filepath.Ext(to) != ".wal" {
		return
	}
	if err := os.Truncate(to, 64<<20); err != nil {
		t.Fatal(err)
	}
}
