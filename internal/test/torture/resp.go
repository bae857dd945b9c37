package torture

import (
	"bufio"
	"fmt"
	"strings"
	"time"

	"github.com/connectraft/connect/internal/protocol/resp"
	"github.com/connectraft/connect/internal/test/resptest"
)

// reply is a response of the service in either protocol.
type reply struct {
	text   string // a value, OK or an integer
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

// dial connects to the node's client port.
func (p *process) dial() (*resptest.Conn, error) { return resptest.DialTimeout(p.Client, time.Second) }

// roundTrip sends a command and reads its reply.
func roundTrip(conn *resptest.Conn, limit time.Duration, words ...string) (reply, error) {
	if err := conn.Send(limit, words); err != nil {
		return reply{}, err
	}
	return readReply(conn.In)
}

// do sends one command to the node over a new connection.
func (p *process) do(limit time.Duration, args ...string) (reply, error) {
	conn, err := p.dial()
	if err != nil {
		return reply{}, err
	}
	defer conn.Close()
	return roundTrip(conn, limit, args...)
}
