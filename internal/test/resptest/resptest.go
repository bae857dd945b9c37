// Package resptest is the RESP client of the tests.
package resptest

import (
	"bufio"
	"io"
	"net"
	"strings"
	"time"

	"github.com/connectraft/connect/internal/protocol/resp"
	"github.com/connectraft/connect/internal/test/waittest"
)

// Conn is a client connection. After an error, the outcome of its commands is unknown, and it must not be used again.
type Conn struct {
	net.Conn
	// In buffers the replies. Read from it, for example with [resp.ReadReply], and not from the connection.
	In *bufio.Reader
}

// New wraps an established connection.
func New(conn net.Conn) *Conn { return &Conn{conn, bufio.NewReader(conn)} }

// Dial connects to a client port.
func Dial(address string) (*Conn, error) { return DialTimeout(address, waittest.Timeout) }

// DialTimeout is like Dial, with the given timeout.
func DialTimeout(address string, timeout time.Duration) (*Conn, error) {
	conn, err := net.DialTimeout("tcp", address, timeout)
	if err != nil {
		return nil, err
	}
	return New(conn), nil
}

// Do sends an inline command and returns the first line of the reply, such as ":1" or "-ERR …".
func (c *Conn) Do(line string, limit time.Duration) (string, error) {
	if err := c.SendRaw(limit, line+"\r\n"); err != nil {
		return "", err
	}
	return c.ReadLine()
}

// Send pipelines commands. All replies have to arrive within limit.
func (c *Conn) Send(limit time.Duration, commands ...[]string) error {
	var request []byte
	for _, words := range commands {
		request = resp.AppendCommand(request, words)
	}
	return c.SendRaw(limit, string(request))
}

// SendRaw is like Send for a request that is already encoded.
func (c *Conn) SendRaw(limit time.Duration, request string) error {
	if err := c.SetDeadline(time.Now().Add(limit)); err != nil {
		return err
	}
	_, err := io.WriteString(c, request)
	return err
}

// ReadLine returns the next line without its CRLF.
func (c *Conn) ReadLine() (string, error) {
	line, err := c.In.ReadString('\n')
	return strings.TrimSuffix(line, "\r\n"), err
}
