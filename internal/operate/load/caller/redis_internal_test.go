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

// Each answer is followed by another one, so what is left unread shows.
func TestReadAnswer(t *testing.T) {
	for answer, want := range map[string]string{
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
		in := bufio.NewReader(strings.NewReader(answer + "-NEXT\r\n"))
		if want == "EOF" {
			in = bufio.NewReader(strings.NewReader(answer))
		}
		err := readReply(in)
		if got := fmt.Sprint(err); got != want && (err != nil || want != "") {
			t.Errorf("%q gives %v, want %q", answer, err, want)
		}
		if _, isAnswer := err.(*load.Failure); err != nil && !isAnswer { //nolint:errorlint // returned as it is
			continue
		}
		if next := readReply(in); fmt.Sprint(next) != "NEXT: NEXT" {
			t.Errorf("%q: the next answer gives %v", answer, next)
		}
	}
}

// A client of an open loop may be idle for longer than the timeout, and then send a value that does not fit into the
// buffer.
func TestIdleClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const timeout = time.Second
		ours, theirs := net.Pipe()
		var server sync.WaitGroup
		defer server.Wait()
		defer ours.Close()
		server.Go(func() {
			for in := bufio.NewReader(theirs); readReply(in) == nil; { // a command is a value like any other
				_, _ = io.WriteString(theirs, "+OK\r\n")
			}
		})
		c := (&Redis{Timeout: timeout, Commands: SetAndGet()}).newConn(ours)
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
		t.Errorf("a write is %s", got)
	}
	if got := fmt.Sprintf("%q", c.fill(load.Request{Key: 0, IsRead: true})); got != `["holder" "bench:0"]` {
		t.Errorf("a read is %s", got)
	}
	for _, text := range []string{"", "  ", `set "x`} {
		if _, err := ParseCommand(text); err == nil {
			t.Errorf("%q is a command", text)
		}
	}
}
