package main

import (
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/connectraft/connect/internal/test/disktest"
	"github.com/connectraft/connect/internal/test/proctest"
	"github.com/connectraft/connect/internal/test/resptest"
	"github.com/connectraft/connect/internal/test/waittest"
)

// TestTransactions has clients take a transaction back, have one applied, and let one go ahead that a watched key
// stops.
func TestTransactions(t *testing.T) {
	t.Parallel()
	c := proctest.New(t, proctest.Self(t), 1, fmt.Sprintf("[raft]\ntick = \"%v\"\n", disktest.Tick(10*time.Millisecond)))
	c.StartAll()
	c.Ready()
	for _, test := range []struct{ commands, want string }{
		{"multi\r\nset balance 0\r\ndiscard\r\n", "+OK\r\n+QUEUED\r\n+OK\r\n:11\r\n"},
		{"watch balance\r\nmulti\r\nincr balance\r\nexec\r\n", "+OK\r\n+OK\r\n+QUEUED\r\n*1\r\n:11\r\n:12\r\n"},
		{"watch balance\r\nset balance 5\r\nmulti\r\nincr balance\r\nexec\r\n",
			"+OK\r\n+OK\r\n+OK\r\n+QUEUED\r\n*-1\r\n:6\r\n"},
		{"watch balance\r\nset other 5\r\nmulti\r\nget balance\r\nexec\r\n",
			"+OK\r\n+OK\r\n+OK\r\n+QUEUED\r\n*1\r\n$2\r\n10\r\n:11\r\n"},
		{"*1\r\n$5\r\nMULTI\r\n*2\r\n$4\r\nINCR\r\n$7\r\nbalance\r\n*1\r\n$4\r\nEXEC\r\n",
			"+OK\r\n+QUEUED\r\n*1\r\n:11\r\n:12\r\n"},
	} {
		conn, err := resptest.Dial(c.Nodes[0].Client)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if answer, err := conn.Do("set balance 10", waittest.Timeout); err != nil || answer != "+OK" {
			t.Fatalf("set: %q, %v", answer, err)
		}
		if _, err := io.WriteString(conn, test.commands+"incr balance\r\nquit\r\n"); err != nil {
			t.Fatal(err)
		}
		if answers, err := io.ReadAll(conn.In); err != nil || string(answers) != test.want+"+OK\r\n" {
			t.Errorf("%q: %q, %v; want %q", test.commands, answers, err, test.want)
		}
	}
}
