package main

import (
	"bytes"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/resptest"
)

func TestFullNodeRestartsAndFreesMemory(t *testing.T) {
	t.Parallel()
	c := proctest.New(t, proctest.Self(t), 1, "[raft]\ntick = \"10ms\"\n[limits]\nmemory = \"64MiB\"\n")
	n := c.Nodes[0]
	var conn *resptest.Conn
	start := func() {
		c.Start(n)
		c.Ready()
		var err error
		if conn, err = resptest.Dial(n.Client); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close() })
	}
	do := func(command string) string {
		reply, err := conn.Do(command, time.Minute)
		if err != nil {
			t.Fatalf("%s: %v", command, err)
		}
		return reply
	}
	isRejected := func(command string) bool { return strings.HasPrefix(do(command), "-MEMORYFULL ") }

	start()
	for keys := 0; ; keys++ { // 2 MiB each; garbage can also cause a rejection, so check the status
		if isRejected(fmt.Sprintf("setrange %d %d x", keys, 2<<20)) && n.Report().Memory.LiveBytes > 64<<20*7/10 {
			break
		}
		if do("dbsize") == ":32" {
			t.Fatal("state reached the memory limit, want MEMORYFULL before that")
		}
	}
	size := do("dbsize")
	c.Kill(n)
	start()
	if got := do("dbsize"); got != size {
		t.Errorf("%s keys after the restart, want %s", got, size)
	}
	if got := do("del 0"); got != ":1" {
		t.Errorf("DEL = %s, want :1", got)
	}
	if got := do("flushall"); got != "+OK" {
		t.Errorf("FLUSHALL = %s, want +OK", got)
	}
	c.Await("writes are accepted again", func() bool { return !isRejected("set key value") })
}

func TestFreeingCommandsAreWrites(t *testing.T) {
	for _, name := range freeingWrites {
		if c := commands[strings.Replace(name, "|", " ", 1)]; c == nil || c.isRead {
			t.Errorf("%s is not a write", name)
		}
	}
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

func TestRestoreDropsTheOldStateFirst(t *testing.T) {
	s := newStore()
	run(s, "set key value")
	stream := iotest.OneByteReader(bytes.NewReader(snapshot(t, s)))
	var old any
	err := s.Restore(readerFunc(func(p []byte) (n int, err error) {
		if n, err = stream.Read(p); err != io.EOF {
			old = run(s, "get key")
		}
		return n, err
	}))
	if err != nil || old != nil {
		t.Errorf("GET during Restore = %v, Restore error = %v; want nil for both", old, err)
	}
}
