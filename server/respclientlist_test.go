package server_test

import (
	"fmt"
	"io"
	"strconv"
	"strings"
	"testing"

	"github.com/connectraft/connect/internal/test/nettest"
)

// text sends a command whose reply is a bulk string, and returns the string.
func (c *rawClient) text(t *testing.T, command string) string {
	t.Helper()
	c.send(command + "\r\n")
	head := c.line()
	size, err := strconv.Atoi(strings.TrimPrefix(head, "$"))
	if err != nil {
		t.Fatalf("%s: %q", command, head)
	}
	text := make([]byte, size+len("\r\n"))
	if _, err := io.ReadFull(c.in, text); err != nil {
		t.Fatal(err)
	}
	return string(text[:size])
}

// expectClients sends CLIENT LIST, and compares some fields of each line.
func (c *rawClient) expectClients(t *testing.T, filter string, want ...string) {
	t.Helper()
	list := c.text(t, "client list "+filter)
	lines := strings.Split(list, "\n")
	if len(lines) != len(want)+1 {
		t.Fatalf("got\n%swant %q", list, want)
	}
	for i := range want {
		for field := range strings.FieldsSeq(want[i]) {
			if !strings.Contains(" "+lines[i]+" ", " "+field+" ") {
				t.Errorf("no %s in %s", field, lines[i])
			}
		}
	}
}

func TestClientListUnblockAndKill(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		service, _ := pilesService(true)
		s, cfg := open(t, service, "")
		awaitReady(t, s)
		worker := waitWith(t, cfg, "client setname worker\r\ntake 0 a")
		worker.expect("", "+OK")
		queuing := dial(t, cfg)
		queuing.expect("multi\r\nput b x\r\n", "+OK", "+QUEUED")
		c := dial(t, cfg)
		c.expectClients(t, "", "id=1 name=worker flags=b cmd=take", "id=2 flags=x multi=1", "id=3 flags=N multi=-1 user=default")
		c.expectClients(t, "id 2 77", "id=2")
		c.expectClients(t, "type pubsub")
		expectBlocked := func(count int) {
			t.Helper()
			if info := c.text(t, "info clients"); !strings.Contains(info, fmt.Sprintf("blocked_clients:%d\r\n", count)) {
				t.Errorf("want %d blocked clients: %s", count, info)
			}
		}
		expectBlocked(1)

		c.expect("client unblock 2\r\nclient unblock 77\r\nclient unblock 1\r\n", ":0", ":0", ":1")
		worker.expect("", "*-1")
		expectBlocked(0)
		worker.send("take 0 a\r\n")
		settle()
		c.expect("client unblock 1 error\r\n", ":1")
		worker.expect("take 0 a\r\n", "-UNBLOCKED client unblocked via CLIENT UNBLOCK")
		settle()

		c.expect("client kill id 1 type pubsub\r\nclient kill id 1\r\nclient kill id 1\r\n", ":0", ":1", ":0")
		worker.expectEnd()
		settle()
		expectBlocked(0)
		c.expect("put a kept\r\ntake 0 a\r\n", "+OK", "+kept")

		for command, want := range map[string]string{
			"list type x": "Unknown client type 'x'", "list id x": "Invalid client ID", "list id": "syntax error",
			"kill id 0": "client-id should be greater than 0", "kill id 2 skipme": "syntax error", "kill what 2": "syntax error",
			"kill 127.0.0.1:1": "No such client", "unblock x": "value is not an integer or out of range",
			"unblock 1 x": "CLIENT UNBLOCK reason should be TIMEOUT or ERROR",
		} {
			c.expect("client "+command+"\r\n", "-ERR "+want)
		}
		c.expect("client kill type normal\r\n", ":1")
		queuing.expectEnd()
		c.expect("client kill user default skipme no\r\nping\r\n", ":1")
		c.expectEnd()
	})
}

func TestUsersReachOnlyTheirOwnClients(t *testing.T) {
	t.Parallel()
	nettest.Virtual(t, func(t *testing.T) {
		service, _ := pilesService(true)
		cfg, _ := openWithAuth(t, service)
		as := func(user string) *rawClient {
			c := dial(t, cfg)
			c.expect(fmt.Sprintf("auth %s \"pass of %[1]s\"\r\n", user), "+OK")
			return c
		}
		waiter, web, other, reader, ops := as("web"), as("web"), as("default"), as("reader"), as("ops")
		dial(t, cfg).expect("client list\r\n", "-NOAUTH Authentication required.")
		waiter.expect("put b x\r\ntake 0 a\r\n", "+OK")
		settle()
		web.expectClients(t, "", "id=1 user=web flags=b", "id=2 user=web")
		other.expectClients(t, "", "id=3")
		other.expect("client unblock 1\r\nclient kill id 1\r\nclient kill user web\r\n", ":0", ":0", ":0")
		reader.expect("client kill id 4\r\nclient unblock 4\r\n",
			"-NOPERM User reader has no permissions to run the 'client|kill' command",
			"-NOPERM User reader has no permissions to run the 'client|unblock' command")
		ops.expectClients(t, "", "id=1", "id=2", "id=3", "id=4", "id=5", "id=6")
		web.expect("client unblock 1\r\n", ":1")
		waiter.expect("", "*-1")
		ops.expect("client kill user web\r\n", ":2")
		waiter.expectEnd()
		web.expectEnd()
	})
}
