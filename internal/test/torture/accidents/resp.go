package accidents

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"time"
)

// conn is a client's connection to one node, for one group.
type conn struct {
	net.Conn
	r *bufio.Reader
}

// dial connects and chooses the group.
func dial(address string, group uint64, limit time.Duration) (*conn, error) {
	c, err := net.DialTimeout("tcp", address, limit)
	if err != nil {
		return nil, err
	}
	connection := &conn{c, bufio.NewReader(c)}
	if group == 1 {
		return connection, nil // connections start in group 1
	}
	if _, err := connection.do(limit, []string{"select", fmt.Sprint(group)}); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return connection, nil
}

// do pipelines commands and returns their answers; nil stands for a null. It stops at the first error
// reply, and returns the answers before it too.
func (c *conn) do(limit time.Duration, commands ...[]string) ([]*string, error) {
	if err := c.SetDeadline(time.Now().Add(limit)); err != nil {
		return nil, err
	}
	var request []byte
	for _, words := range commands {
		request = fmt.Appendf(request, "*%d\r\n", len(words))
		for _, word := range words {
			request = fmt.Appendf(request, "$%d\r\n%s\r\n", len(word), word)
		}
	}
	if _, err := c.Write(request); err != nil {
		return nil, err
	}
	var answers []*string
	for i := range commands {
		answer, err := c.answer()
		if err != nil {
			return answers, fmt.Errorf("%s: %w", strings.Join(commands[i][:min(2, len(commands[i]))], " "), err)
		}
		answers = append(answers, answer)
	}
	return answers, nil
}

// answer reads a simple string, a bulk string, an integer or an error.
func (c *conn) answer() (*string, error) {
	line, err := c.r.ReadString('\n')
	if err != nil {
		return nil, err
	}
	line = strings.TrimRight(line, "\r\n")
	if line == "" {
		return nil, errors.New("an empty answer")
	}
	switch text := line[1:]; line[0] {
	case '+', ':':
		return &text, nil
	case '$':
		return c.bulk(text)
	}
	return nil, errors.New(line)
}

func (c *conn) bulk(length string) (*string, error) {
	n, err := strconv.Atoi(length)
	if err != nil || n > 1<<20 {
		return nil, fmt.Errorf("an answer of length %q", length)
	}
	if n < 0 {
		return nil, nil
	}
	b := make([]byte, n+2)
	if _, err := io.ReadFull(c.r, b); err != nil {
		return nil, err
	}
	value := string(b[:n])
	return &value, nil
}
