package torture

import (
	"bufio"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/connectraft/connect/internal/protocol/resp"
)

// reply is an answer of the service, of either protocol.
type reply struct {
	text   string // of a value, OK or an integer
	absent bool   // null
	failed string // the text of an error
}

// toReply flattens a RESP value. The elements of an array are joined with spaces.
func toReply(v any) reply {
	switch v := v.(type) {
	case nil:
		return reply{absent: true}
	case resp.ErrorReply:
		return reply{failed: string(v)}
	case []any:
		var texts []string
		for _, element := range v {
			r := toReply(element)
			texts = append(texts, r.text+r.failed)
		}
		return reply{text: strings.Join(texts, " ")}
	}
	return reply{text: fmt.Sprint(v)}
}

func readReply(r *bufio.Reader) (reply, error) {
	v, err := resp.ReadReply(r)
	if err != nil {
		return reply{}, err
	}
	return toReply(v), nil
}

// parseReply parses the payload of a response in the binary protocol.
func parseReply(payload []byte) (reply, error) {
	v, err := resp.ParseReply(payload)
	if err != nil {
		return reply{}, err
	}
	return toReply(v), nil
}

// respConn is a connection to one node.
type respConn struct {
	conn net.Conn
	r    *bufio.Reader
}

func dialRESP(address string) (*respConn, error) {
	conn, err := net.DialTimeout("tcp", address, time.Second)
	if err != nil {
		return nil, err
	}
	return &respConn{conn, bufio.NewReader(conn)}, nil
}

// do sends a command and reads its answer. After an error, with which the outcome is not known, the
// connection is of no more use.
func (c *respConn) do(limit time.Duration, words ...string) (reply, error) {
	if err := c.send(limit, words); err != nil {
		return reply{}, err
	}
	return readReply(c.r)
}

// send sends commands without waiting for answers. All answers have to arrive within limit.
func (c *respConn) send(limit time.Duration, commands ...[]string) error {
	if err := c.conn.SetDeadline(time.Now().Add(limit)); err != nil {
		return err
	}
	var request []byte
	for _, words := range commands {
		request = resp.AppendCommand(request, words)
	}
	_, err := c.conn.Write(request)
	return err
}

func (c *respConn) close() { _ = c.conn.Close() }

// do sends one command to the node over a new connection.
func (p *process) do(limit time.Duration, args ...string) (reply, error) {
	conn, err := dialRESP(p.client)
	if err != nil {
		return reply{}, err
	}
	defer conn.close()
	return conn.do(limit, args...)
}
