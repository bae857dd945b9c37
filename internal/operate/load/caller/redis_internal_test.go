package caller

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/connectraft/connect/internal/operate/load"
)

// Each reply is followed by a second one, which reveals any bytes left unread.
func TestReadReply(t *testing.T) {
	for reply, want := range map[string]string{
		"+OK\r\n":                             "",
		":12\r\n":                             "",
		"$5\r\na\r\nbc\r\n":                   "",
		"$0\r\n\r\n":                          "",
		"$-1\r\n":                             "",
		"*-1\r\n":                             "",
		"*0\r\n":                              "",
		"*2\r\n*2\r\n:1\r\n$1\r\nx\r\n+y\r\n": "",
		"-TAKEN somebody else holds the seat\r\n": "TAKEN: TAKEN somebody else holds the seat",
		"*2\r\n-NO way\r\n+y\r\n":                 "NO: NO way",
		"$x\r\n":                                  `invalid RESP response: "$x\r\n"`,
		"\r\n":                                    `invalid RESP response: "\r\n"`,
		"$5\r\nabc":                               "EOF",
	} {
		in := bufio.NewReader(strings.NewReader(reply + "-NEXT\r\n"))
		if want == "EOF" {
			in = bufio.NewReader(strings.NewReader(reply))
		}
		err := readReply(in)
		if got := fmt.Sprint(err); got != want && (err != nil || want != "") {
			t.Errorf("readReply(%q) = %v, want %q", reply, err, want)
		}
		if _, isErrorReply := err.(*load.Failure); err != nil && !isErrorReply { //nolint:errorlint // returned as it is
			continue
		}
		if next := readReply(in); fmt.Sprint(next) != "NEXT: NEXT" {
			t.Errorf("reply after %q = %v, want NEXT", reply, next)
		}
	}
}

// An open-loop client may be idle for longer than the timeout, and then send a value larger than its buffer.
func TestIdleClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const timeout = time.Second
		clientConn, serverConn := net.Pipe()
		var server sync.WaitGroup
		defer server.Wait()
		defer clientConn.Close()
		server.Go(func() {
			for in := bufio.NewReader(serverConn); readReply(in) == nil; { // a command is an ordinary RESP value
				_, _ = io.WriteString(serverConn, "+OK\r\n")
			}
		})
		write, err := ParseCommand("set {key} {value}")
		if err != nil {
			t.Fatal(err)
		}
		c := (&Redis{Timeout: timeout, Commands: &Commands{Write: write}}).newConn(clientConn)
		for range 2 {
			if err := c.Send(t.Context(), load.Request{Value: make([]byte, 64<<10)}); err != nil {
				t.Fatal(err)
			}
			if err := c.Receive(t.Context()); err != nil {
				t.Fatal(err)
			}
			time.Sleep(2 * timeout)
		}
	})
}

func TestCommands(t *testing.T) {
	write, err := ParseCommand(`hset "the {key}" field {value}`)
	if err != nil {
		t.Fatal(err)
	}
	read, err := ParseCommand("holder {key}")
	if err != nil {
		t.Fatal(err)
	}
	c := Commands{Write: write, Read: read, Prefix: "bench:"}
	got := fmt.Sprintf("%q", c.fill(load.Request{Key: 12, Value: []byte("{key}")}))
	if got != `["hset" "the bench:12" "field" "{key}"]` {
		t.Errorf("unexpected write command %s", got)
	}
	if got := fmt.Sprintf("%q", c.fill(load.Request{Key: 0, IsRead: true})); got != `["holder" "bench:0"]` {
		t.Errorf("unexpected read command %s", got)
	}
	for _, text := range []string{"", "  ", `set "x`} {
		if _, err := ParseCommand(text); err == nil {
			t.Errorf("ParseCommand(%q) succeeded, want an error", text)
		}
	}
}

func TestPasswordIsSentOnlyToAPortThatAcceptsPlaintext(t *testing.T) {
	for reply, want := range map[string]bool{"-NOAUTH log in": true, "*0": true, "-ERR this port requires TLS": false} {
		near, far := net.Pipe()
		r := &Redis{Password: "secret", Timeout: time.Minute}
		c, sent := r.newConn(near), new(strings.Builder)
		c.in, c.out = bufio.NewReader(strings.NewReader(reply+"\r\n+OK\r\n")), bufio.NewWriter(sent)

		err := c.logIn()
		_, _, _ = c.out.Flush(), near.Close(), far.Close()
		if got := strings.Contains(sent.String(), "secret"); got != want || (err == nil) != want {
			t.Errorf("after %q: error %v; password sent: %t", reply, err, got)
		}
	}
}
